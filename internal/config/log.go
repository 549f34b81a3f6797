package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/outbox"
)

// Log configures the level, format and destinations of the log.
type Log struct {
	Level   string
	Format  string
	Outputs []string
}

func defaultLog() Log {
	return Log{Level: "info", Format: "auto", Outputs: []string{"stderr"}}
}

func (l Log) validate() error {
	if _, err := logrus.ParseLevel(l.Level); err != nil {
		return Usagef("--log-level=%q: use debug, info, warn, error, panic or fatal", l.Level)
	}
	switch l.Format {
	case "auto", "json", "console", "text":
	default:
		return Usagef("--log-format=%q: use json, console or auto", l.Format)
	}
	for _, output := range l.Outputs {
		if strings.Contains(output, "://") || output == "" {
			return Usagef("--log-outputs=%q: use stderr, stdout or the path of a file", output)
		}
	}
	return nil
}

// Open returns the logger. It appends to log files, and reopen opens them again after a
// rotation. An output that blocks loses lines, and holds up neither the caller nor other outputs.
func (l Log) Open() (logger *logrus.Logger, reopen func() error, err error) {
	var outputs []io.Writer
	var files []*logFile
	terminal := len(l.Outputs) > 0
	for _, path := range l.Outputs {
		if stream := streamOf(path); stream != nil {
			outputs = append(outputs, stream)
			terminal = terminal && isatty.IsTerminal(stream.Fd())
			continue
		}
		f, err := openLogFile(path)
		if err != nil {
			return nil, nil, Usagef("%s", err)
		}
		file := new(logFile)
		file.Store(f)
		outputs, files = append(outputs, file), append(files, file)
		terminal = false
	}
	level, err := logrus.ParseLevel(l.Level)
	if err != nil {
		return nil, nil, err
	}
	logger = logrus.New()
	logger.SetLevel(level)
	outbox.SetOutputs(logger, outputs...)
	if l.Format == "json" || l.Format == "auto" && !terminal {
		logger.SetFormatter(jsonFormatter{})
	} else {
		logger.SetFormatter(&logrus.TextFormatter{
			FullTimestamp: true, TimestampFormat: time.RFC3339,
			ForceColors: terminal, DisableColors: !terminal, // the library cannot tell by outputs
		})
	}
	return logger, func() error { return reopenLogFiles(files) }, nil
}

// Files returns the outputs that are files.
func (l Log) Files() []string {
	return slices.DeleteFunc(slices.Clone(l.Outputs), func(output string) bool { return streamOf(output) != nil })
}

// streamOf returns nil if output names a file.
func streamOf(output string) *os.File {
	switch output {
	case "stderr", "default", "systemd/journal": // the journal has a service's stderr
		return os.Stderr
	case "stdout":
		return os.Stdout
	}
	return nil
}

func openLogFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--log-outputs: %w", err)
	}
	return f, nil
}

// logFile can be reopened while a write to it blocks.
type logFile struct{ atomic.Pointer[os.File] }

// Write implements io.Writer.
func (f *logFile) Write(p []byte) (int, error) {
	for {
		if n, err := f.Load().Write(p); !errors.Is(err, os.ErrClosed) {
			return n, err
		}
	}
}

// reopenLogFiles opens the files again. If that fails, the old file stays in use.
func reopenLogFiles(files []*logFile) error {
	var errs []error
	for _, file := range files {
		f, err := openLogFile(file.Load().Name())
		if err != nil {
			errs = append(errs, err)
			continue
		}
		_ = file.Swap(f).Close()
	}
	return errors.Join(errs...)
}
