// Package system is the way from a server or a command to its machine: the host name, the addresses, the sockets, the
// process and the well-known files. So several servers can run in one process, each on a simulated machine.
//
// A server gets its Host from embed.Config, and passes it on in options. TestOneWayToTheMachine in package internal finds
// code that bypasses it.
package system

import (
	"context"
	"io/fs"
	"net"
	"os"
	"time"
)

// Host is a machine, as one process sees it. The zero Host is the real machine, and receives no signals.
// Hosts are comparable.
type Host struct {
	os      OS      // nil: the real one
	signals Signals // nil: none arrive
}

// OS is what differs between machines. Its methods are safe for concurrent use, and fail as the kernel would.
type OS interface {
	// Hostname returns "" if the name is unknown.
	Hostname() string
	// Root is the directory that has the machine's /etc, /proc and so on. It is "" for the real machine.
	Root() string
	// Addresses returns the addresses of all interfaces.
	Addresses() ([]net.Addr, error)

	// Listen, ListenPacket and Dial take IP addresses and paths, as package net does.
	Listen(ctx context.Context, c net.ListenConfig, network, address string) (Listener, error)
	ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error)
	Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error)

	// PID identifies this process, and Runs reports whether another one may still exist.
	PID() int
	Runs(pid int) bool
	// IsAdmin reports whether this process runs as root.
	IsAdmin() bool
	// Exec runs a program to its end, and returns all of its output.
	Exec(ctx context.Context, args ...string) (string, error)
}

// Listener is a listener whose Accept can be interrupted without closing it.
type Listener interface {
	net.Listener
	SetDeadline(time.Time) error
}

// On returns a Host on another machine than the real one.
func On(other OS) Host { return Host{os: other} }

// OS returns the machine's operating system.
func (h Host) OS() OS {
	if h.os != nil {
		return h.os
	}
	checkAllowed()
	return local{}
}

// HasProcess reports whether the real process is this Host's, so that it may change settings of the whole process.
func (h Host) HasProcess() bool { return h.os == nil }

// Name returns the host name, or "".
func (h Host) Name() string { return h.OS().Hostname() }

// Path returns where the machine has a well-known absolute path. Paths from settings need no translation.
func (h Host) Path(wellKnown string) string { return h.OS().Root() + wellKnown }

// Files returns the machine's file system.
func (h Host) Files() fs.FS { return os.DirFS(h.Path("/")) }

// Signals has the functions of package os/signal, which only root.Execute may use.
type Signals interface {
	Notify(c chan<- os.Signal, signals ...os.Signal)
	Stop(c chan<- os.Signal)
	Ignore(signals ...os.Signal)
	Ignored(signal os.Signal) bool
}

// WithSignals returns a Host that receives signals from s.
func (h Host) WithSignals(s Signals) Host {
	h.signals = s
	return h
}

// Signals returns the source of the process's signals.
func (h Host) Signals() Signals {
	if h.signals == nil {
		return noSignals{}
	}
	return h.signals
}

type noSignals struct{}

func (noSignals) Notify(chan<- os.Signal, ...os.Signal) {}
func (noSignals) Stop(chan<- os.Signal)                 {}
func (noSignals) Ignore(...os.Signal)                   {}
func (noSignals) Ignored(os.Signal) bool                { return false }
