// Package faultdisk makes a process's writes and syncs fail as if its disk had failed. A
// seccomp filter passes these system calls to the test. The test lets each call continue,
// or returns an error for it. This works with any program, and without root. A failed
// call has done nothing, so this cannot simulate pages that are lost after a failed
// write.
package faultdisk

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/test/harness"
)

// The system calls that can fail.
var (
	Sync  = []uintptr{unix.SYS_FSYNC, unix.SYS_FDATASYNC}
	Write = []uintptr{unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_FALLOCATE}
)

// environment names the variable for a launcher. It has the socket on which the launcher
// sends the filter's descriptor, and the program to run.
const environment = "KEELSON_FAULTDISK"

// Disk is the disk of one process after the other.
type Disk struct {
	Program string // start this program instead of the original

	listener *net.UnixListener
	serving  sync.WaitGroup
	hung     sync.RWMutex // syncs wait while it is locked

	mu sync.Mutex
	// Guarded by mu.
	rule   func(call uintptr, path string) syscall.Errno
	failed int
	stop   bool
}

// New returns a disk for processes of program. A package that uses it must call Main in
// its TestMain.
func New(t testing.TB, program string) *Disk {
	t.Helper()
	dir := harness.TempDir(t)
	d := &Disk{Program: filepath.Join(dir, "launch")}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(dir, "socket")
	script := fmt.Sprintf("#!/bin/sh\n%s='%s:%s' exec '%s' \"$@\"\n", environment, socket, program, self)
	if err := harness.WriteProgram(d.Program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if d.listener, err = net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"}); err != nil {
		t.Fatal(err)
	}
	d.serving.Go(d.accept)
	t.Cleanup(func() {
		_ = d.listener.Close() // nothing on it can be lost
		d.mu.Lock()
		d.stop = true
		d.mu.Unlock()
		d.serving.Wait()
	})
	return d
}

// Fail makes these calls fail from now on, if match accepts the path of their file.
func (d *Disk) Fail(err syscall.Errno, calls []uintptr, match func(path string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed = 0
	d.rule = func(call uintptr, path string) syscall.Errno {
		if slices.Contains(calls, call) && match(path) {
			return err
		}
		return 0
	}
}

// Hang makes all syncs wait until resume is called, which may happen more than once.
func (d *Disk) Hang() (resume func()) {
	d.hung.Lock()
	return sync.OnceFunc(d.hung.Unlock)
}

// Heal lets all calls succeed again.
func (d *Disk) Heal() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rule = nil
}

// Failed returns how many calls have failed since Fail.
func (d *Disk) Failed() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failed
}

// accept receives the descriptors of new processes.
func (d *Disk) accept() {
	for {
		c, err := d.listener.AcceptUnix()
		if err != nil {
			return // the listener is closed
		}
		rights := make([]byte, unix.CmsgSpace(4))
		_, n, _, _, err := c.ReadMsgUnix(make([]byte, 1), rights)
		_ = c.Close()
		if err != nil {
			continue // the process has ended
		}
		messages, err := unix.ParseSocketControlMessage(rights[:n])
		if err != nil || len(messages) == 0 {
			continue
		}
		if fds, err := unix.ParseUnixRights(&messages[0]); err == nil {
			d.serving.Go(func() { d.serve(fds[0]) })
		}
	}
}

// notification is struct seccomp_notif, and response struct seccomp_notif_resp.
type notification struct {
	id         uint64
	pid, flags uint32
	nr, arch   uint32
	pointer    uint64
	args       [6]uint64
}

type response struct {
	id           uint64
	value        int64
	errno, flags int32
}

const (
	receive = 0xc0502100 // SECCOMP_IOCTL_NOTIF_RECV
	send    = 0xc0182101 // SECCOMP_IOCTL_NOTIF_SEND
)

// serve answers the calls of one process until the process or the test ends.
func (d *Disk) serve(fd int) {
	defer func() { _ = unix.Close(fd) }()
	var syncs sync.WaitGroup
	defer syncs.Wait()
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(ready, 200)
		d.mu.Lock()
		stop := d.stop
		d.mu.Unlock()
		switch {
		case stop || err != nil && !errors.Is(err, unix.EINTR):
			return
		case n <= 0:
			continue
		case ready[0].Revents&unix.POLLIN == 0:
			return // all its threads have ended
		}
		var call notification
		if _, _, err := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), receive, uintptr(unsafe.Pointer(&call))); err != 0 {
			continue // the caller has died or was interrupted
		}
		if !slices.Contains(Sync, uintptr(call.nr)) {
			d.answer(fd, &call)
			continue
		}
		syncs.Go(func() {
			d.hung.RLock()
			defer d.hung.RUnlock()
			d.answer(fd, &call)
		})
	}
}

func (d *Disk) answer(fd int, call *notification) {
	answer := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	if failure := d.decide(call); failure != 0 {
		answer.errno, answer.flags = -int32(failure), 0
	}
	// An error means that the caller does not wait any more.
	_, _, _ = unix.Syscall(unix.SYS_IOCTL, uintptr(fd), send, uintptr(unsafe.Pointer(&answer)))
}

func (d *Disk) decide(call *notification) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rule == nil {
		return 0
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.pid, call.args[0]))
	if err != nil {
		return 0
	}
	failure := d.rule(uintptr(call.nr), path)
	if failure != 0 {
		d.failed++
	}
	return failure
}

// Main replaces this process by the program whose calls may fail, if a Disk has started
// this process.
func Main() {
	socket, program, found := cut(os.Getenv(environment))
	if !found {
		return
	}
	runtime.LockOSThread() // the filter belongs to this thread, which becomes the program
	if err := launch(socket, program); err != nil {
		fmt.Fprintf(os.Stderr, "starting %s on a disk that may fail: %v\n", program, err)
		os.Exit(1)
	}
}

func cut(s string) (socket, program string, found bool) {
	for i := range s {
		if s[i] == ':' {
			return s[:i], s[i+1:], true
		}
	}
	return "", "", false
}

func launch(socket, program string) error {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return err
	}
	if err := os.Unsetenv(environment); err != nil {
		return err
	}
	fd, err := install(slices.Concat(Sync, Write))
	if err != nil {
		return err
	}
	// This is sendmsg, which is not filtered: nobody would answer yet.
	if _, _, err := c.WriteMsgUnix([]byte{0}, unix.UnixRights(fd), nil); err != nil {
		return err
	}
	return unix.Exec(program, append([]string{program}, os.Args[1:]...), os.Environ())
}

// install makes these calls wait for an answer on the descriptor that it returns. This is
// so for this thread and for the program that it becomes.
func install(calls []uintptr) (int, error) {
	const number = 0 // offset in struct seccomp_data
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: number}}
	for i, call := range calls {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jt: uint8(len(calls) - i), K: uint32(call)})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	fd, _, err := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if err != 0 {
		return 0, err
	}
	return int(fd), nil
}
