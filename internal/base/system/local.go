package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
)

// local is the real machine.
type local struct{}

// Rooted is for tests. It returns the real machine with another name, and with its well-known paths below dir.
func Rooted(name, dir string) Host { return On(rooted{name: name, dir: dir}) }

type rooted struct {
	local
	name, dir string
}

func (r rooted) Hostname() string { return r.name }
func (r rooted) Root() string     { return r.dir }

func (local) Hostname() string {
	name, _ := os.Hostname() // callers do without it
	return name
}

func (local) Root() string                   { return "" }
func (local) Addresses() ([]net.Addr, error) { return net.InterfaceAddrs() }
func (local) PID() int                       { return os.Getpid() }
func (local) Runs(pid int) bool              { return !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }
func (local) IsAdmin() bool                  { return os.Geteuid() == 0 }

func (local) Listen(ctx context.Context, c net.ListenConfig, network, address string) (Listener, error) {
	l, err := c.Listen(ctx, network, address)
	if err != nil {
		return nil, err
	}
	usable, ok := l.(Listener)
	if !ok {
		return nil, errors.Join(fmt.Errorf("a %s listener has no deadlines", network), l.Close())
	}
	return usable, nil
}

func (local) ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error) {
	return new(net.ListenConfig).ListenPacket(ctx, network, address)
}

func (local) Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	return d.DialContext(ctx, network, address)
}

func (local) Exec(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	return string(out), cmp.Or(ctx.Err(), err)
}

// LookupHost asks the name server. All Hosts of a process share it, and simulated ones use no names.
func LookupHost(ctx context.Context, name string) ([]string, error) {
	checkAllowed()
	return net.DefaultResolver.LookupHost(ctx, name)
}

var forbidden atomic.Bool

// Forbid makes each later use of the real machine panic. The simulation calls it, because a Host that
// was not passed on is the zero Host, which would send to the real network.
func Forbid() { forbidden.Store(true) }

func checkAllowed() {
	if forbidden.Load() {
		panic("a simulated process has used the real machine: pass its system.Host on")
	}
}
