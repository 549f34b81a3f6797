package config

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/sirupsen/logrus"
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
// rotation.
func (l Log) Open() (logger *logrus.Logger, reopen func() error, err error) {
	out := new(outputs)
	terminal := len(l.Outputs) > 0
	for _, path := range l.Outputs {
		switch path {
		case "stderr", "default", "systemd/journal": // the journal has a service's stderr
			out.all = append(out.all, output{os.Stderr, ""})
			terminal = terminal && isatty.IsTerminal(os.Stderr.Fd())
		case "stdout":
			out.all = append(out.all, output{os.Stdout, ""})
			terminal = terminal && isatty.IsTerminal(os.Stdout.Fd())
		default:
			f, err := openLogFile(path)
			if err != nil {
				return nil, nil, Usagef("%s", err)
			}
			out.all = append(out.all, output{f, path})
			terminal = false
		}
	}
	level, err := logrus.ParseLevel(l.Level)
	if err != nil {
		return nil, nil, err
	}
	logger = logrus.New()
	logger.SetLevel(level)
	logger.SetOutput(out)
	if l.Format == "json" || l.Format == "auto" && !terminal {
		logger.SetFormatter(jsonFormatter{})
	} else {
		logger.SetFormatter(&logrus.TextFormatter{
			FullTimestamp: true, TimestampFormat: time.RFC3339,
			ForceColors: terminal, DisableColors: !terminal, // the library cannot tell by outputs
		})
	}
	return logger, out.reopen, nil
}

func openLogFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--log-outputs: %w", err)
	}
	return f, nil
}

// outputs writes to every destination of the log, even if some of them fail.
type outputs struct {
	mu  sync.Mutex
	all []output // mu
}

type output struct {
	*os.File
	path string // empty: a stream that the process was given
}

// Write implements io.Writer. It fails only if every destination does.
func (o *outputs) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var errs []error
	for _, out := range o.all {
		if _, err := out.Write(p); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(o.all) {
		return 0, errors.Join(errs...)
	}
	return len(p), nil
}

// reopen opens the log files again. If that fails, the old file stays in use.
func (o *outputs) reopen() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var errs []error
	for i, out := range o.all {
		if out.path == "" {
			continue
		}
		f, err := openLogFile(out.path)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		_ = out.Close()
		o.all[i].File = f
	}
	return errors.Join(errs...)
}
