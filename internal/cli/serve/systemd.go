package serve

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/outbox"
	"github.com/keelson-io/keelson/pkg/embed"
)

// statusInterval is the time between status updates during startup. Each one extends
// systemd's timeout by twice this interval.
const statusInterval = 10 * time.Second

// extendStartTimeout asks systemd to wait until done is closed. The server may have a lot
// to load, or may be joining a cluster that is not running yet.
func extendStartTimeout(log *logrus.Entry, done <-chan struct{}) {
	for tick := time.Tick(statusInterval); ; {
		select {
		case <-tick:
			notify(log, fmt.Sprintf("STATUS=starting: the log says what it waits for\nEXTEND_TIMEOUT_USEC=%d", 2*statusInterval.Microseconds()))
		case <-done:
			return
		}
	}
}

// notifyReady tells systemd when server is ready, unless server or ctx ends before. A
// cluster without a majority needs an operator, and a restart would not help, so systemd
// is asked to wait.
func notifyReady(ctx context.Context, log *logrus.Entry, server *embed.Server) {
	again := time.NewTicker(statusInterval)
	defer again.Stop()
	for {
		select {
		case <-server.Ready():
			notify(log, daemon.SdNotifyReady+"\nSTATUS=serving "+strings.Join(server.Endpoints(), " "))
			return
		default:
		}
		notify(log, fmt.Sprintf("STATUS=waiting for %s\nEXTEND_TIMEOUT_USEC=%d", server.WaitsFor(), 2*statusInterval.Microseconds()))
		select {
		case <-server.Ready():
		case <-again.C:
		case <-ctx.Done():
			return
		case <-server.Done():
			return
		}
	}
}

// notifyVerdicts keeps the line of systemctl status current, until server or ctx ends.
func notifyVerdicts(ctx context.Context, log *logrus.Entry, server *embed.Server) {
	for {
		select {
		case verdict := <-server.Verdicts():
			notify(log, "STATUS="+verdict+" (serving "+strings.Join(server.Endpoints(), " ")+")")
		case <-ctx.Done():
			return
		case <-server.Done():
			return
		}
	}
}

// notifications wait here while systemd does not read its socket. A timeout would lose READY=1.
var notifications outbox.Queue

// notify sends state to systemd, if systemd listens.
func notify(log *logrus.Entry, state string) {
	notifications.Send(len(state), func() error {
		_, err := daemon.SdNotify(false, state)
		if err != nil {
			log.WithError(err).Warn("cannot notify systemd")
		}
		return err
	})
}

// notifyReloading tells systemd that a reload has started, and done that it has finished.
// Units with Type=notify-reload wait for both.
func notifyReloading(log *logrus.Entry, server *embed.Server) (done func()) {
	select {
	case <-server.Ready():
	default:
		return func() {} // systemd still waits for the start
	}
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		log.WithError(err).Warn("cannot notify systemd")
		return func() {}
	}
	notify(log, fmt.Sprintf("%s\nMONOTONIC_USEC=%d", daemon.SdNotifyReloading, now.Nano()/1000))
	return func() { notify(log, daemon.SdNotifyReady) }
}
