package serve

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/pkg/embed"
)

// handleStops calls stop when SIGTERM or SIGINT arrives. After restore, these signals end the process again.
func handleStops(signal system.Signals, stop func()) (restore func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	end := background(jobs.Supervise, func(done <-chan struct{}) {
		select {
		case <-signals:
			stop()
		case <-done:
		}
	})
	return sync.OnceFunc(func() {
		signal.Stop(signals)
		end()
	})
}

// hangupHandler handles SIGHUP, which normally asks for a reload. If the server runs in the
// foreground without nohup and its terminal closes, SIGHUP stops it.
type hangupHandler struct {
	log        *logrus.Entry
	reopen     func() error // reopens the log files
	foreground bool         // runs in the foreground of a terminal, without nohup
	server     atomic.Pointer[embed.Server]
}

// handleHangups handles SIGHUP until end is called. It calls closed if the terminal closes.
func handleHangups(signal system.Signals, h *hangupHandler, closed func()) (end func()) {
	h.foreground = !signal.Ignored(syscall.SIGHUP) && inForeground()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	return background(jobs.Supervise, func(done <-chan struct{}) {
		defer signal.Stop(signals)
		for {
			select {
			case <-signals:
			case <-done:
				return
			}
			if h.foreground && terminalCloses() {
				h.log.Info("the terminal has closed")
				closed()
				<-done // keep catching SIGHUP during the shutdown: a closing terminal sends it twice
				return
			}
			h.reload()
		}
	})
}

// reload reads files again that may have changed, and logs the result.
func (h *hangupHandler) reload() {
	const rest = "flags, variables and the configuration file are read only at the start"
	server, done := h.server.Load(), func() {}
	err := h.reopen()
	if server != nil {
		defer server.CheckHealth()
		done = notifyReloading(h.log, server)
		err = errors.Join(err, server.CheckCertificates())
	}
	if err != nil {
		h.log.WithError(err).Error("SIGHUP: not all log files could be reopened and certificates read again; the previous ones stay in use; " + rest)
	} else {
		h.log.Info("SIGHUP: log files are reopened and certificates read again; " + rest)
	}
	done()
}

// inForeground reports whether the process is in the foreground of a terminal.
func inForeground() bool {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = terminal.Close() }()
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// terminalCloses reports whether the process is losing its terminal. This may happen a
// moment after the signal.
func terminalCloses() bool {
	for range 20 {
		terminal, err := os.Open("/dev/tty")
		if err != nil {
			return true
		}
		_ = terminal.Close()
		time.Sleep(5 * time.Millisecond)
	}
	return false
}
