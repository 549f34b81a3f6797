package systems

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// Each process of an isolated system has its own network namespace. Its eth0 leads to the link
// "toN" of a router, which is a namespace too, so no fault touches the machine's network.
// Clients use unix sockets, and a database is behind a proxy on the router.

const routerAddress = "10.77.0.1"

func isolatedAddress(i int) string { return fmt.Sprintf("10.77.%d.2", i) }

// namespace is a network namespace. The zero value is that of this program.
type namespace struct{ file *os.File }

const threadNamespace = "/proc/thread-self/ns/net"

// visit runs fn, which changes the thread's namespace, and then changes it back. Ending the
// thread instead would kill the processes that it has started.
func visit(fn func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer home.Close()
	if err := (namespace{home}).enter(); err != nil {
		return fmt.Errorf("network namespaces need root: %w", err)
	}
	defer func() {
		if err := (namespace{home}).enter(); err != nil {
			panic(err) // other goroutines would run in the wrong network
		}
	}()
	return fn()
}

func (n namespace) enter() error { return unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET) }

// do runs fn so that its sockets and child processes belong to the namespace.
func (n namespace) do(fn func() error) error {
	if n.file == nil {
		return fn()
	}
	return visit(func() error {
		if err := n.enter(); err != nil {
			return err
		}
		return fn()
	})
}

// configure runs a shell script in the namespace.
func (n namespace) configure(format string, args ...any) error {
	script := fmt.Sprintf(format, args...)
	if n.file == nil {
		return fmt.Errorf("%s: the system is not isolated", script)
	}
	return n.do(func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, out)
		}
		return nil
	})
}

func (s *Server) newNamespace() (n namespace, err error) {
	err = visit(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			n.file, err = os.Open(threadNamespace)
		}
		return err
	})
	if err != nil {
		return n, err
	}
	s.closers = append(s.closers, func() { _ = n.file.Close() })
	return n, n.configure("ip link set lo up")
}

// startNetworks returns the namespace of each process.
func (s *Server) startNetworks(processes int) (networks []namespace, err error) {
	const (
		router = `echo 1 >/proc/sys/net/ipv4/ip_forward
			nft 'add table ip router; add chain ip router through { type filter hook forward priority 0; }'`
		// Without segmentation offload, the router sees packets of their real size.
		link = `ip link add name to%[1]d up gso_max_segs 1 type veth peer name eth0 gso_max_segs 1 netns /proc/%[2]d/fd/%[3]d
			ip addr add 10.77.%[1]d.1/24 dev to%[1]d`
		node = "ip addr add %s/24 dev eth0; ip link set eth0 up; ip route add 10.77.0.0/16 via 10.77.%d.1"
	)
	networks = make([]namespace, processes)
	if !s.isolated {
		return networks, nil
	}
	if s.router, err = s.newNamespace(); err != nil {
		return nil, err
	}
	if err := s.router.configure(router); err != nil {
		return nil, err
	}
	for i := range networks {
		if networks[i], err = s.newNamespace(); err != nil {
			return nil, err
		}
		if err := s.router.configure(link, i, os.Getpid(), networks[i].file.Fd()); err != nil {
			return nil, err
		}
		if err := networks[i].configure(node, isolatedAddress(i), i); err != nil {
			return nil, err
		}
	}
	return networks, nil
}
