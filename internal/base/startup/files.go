package startup

import (
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// serviceUser runs the packaged service.
const serviceUser = "keelson"

func sharedMemory(h system.Host) string {
	dir := h.Path("/dev/shm") // unlike /tmp, the service shares it with commands
	if _, err := os.Stat(dir); err != nil {
		return os.TempDir()
	}
	return dir
}

// prefix begins the paths of a user's notes.
func prefix(h system.Host, uid int) string {
	return filepath.Join(sharedMemory(h), fmt.Sprintf(".keelson-startup-%d-", uid))
}

func pathOf(h system.Host, uid int, u endpoint.URL) string {
	address, _ := filepath.Abs(u.Address)
	if u.Network() == "tcp" {
		host, port, _ := net.SplitHostPort(u.Address)
		if u.Wildcard() {
			host = ""
		} else if host == "localhost" {
			host = "127.0.0.1"
		}
		address = networkOf(h) + net.JoinHostPort(host, port)
	}
	return fmt.Sprintf("%s%.12x", prefix(h, uid), sha256.Sum256([]byte(address)))
}

// networkOf names the network namespace of this process.
func networkOf(h system.Host) string {
	namespace, _ := os.Readlink(h.Path("/proc/self/ns/net")) // only Linux has several
	return namespace
}

// open returns nil unless path is a file of this user: anyone can write to its directory.
func open(path string, flags, uid int) (_ *os.File, written time.Time) {
	f, err := os.OpenFile(path, flags|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, written
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) == uid && stat.Nlink == 1 {
			return f, info.ModTime()
		}
	}
	_ = f.Close()
	return nil, written
}

// claim returns the locked note for url, or nil.
func claim(h system.Host, url string) *os.File {
	u, err := endpoint.ParseURL(strings.TrimSpace(url))
	if err != nil || strings.HasSuffix(u.Address, ":0") {
		return nil
	}
	return lock(pathOf(h, os.Geteuid(), u))
}

// lock opens or creates a file of this user, and locks it. It returns nil if that fails.
func lock(path string) *os.File {
	for range 3 { // a reader holds the lock for a moment
		f, _ := open(path, os.O_RDWR|os.O_CREATE, os.Geteuid())
		if f == nil || syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			return f
		}
		_ = f.Close()
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func isLocked(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

// trustedUsers returns those whose notes count. Notes advise commands, so they are only this user and the service's.
func trustedUsers() []int {
	users := []int{os.Geteuid()}
	if service, err := user.Lookup(serviceUser); err == nil {
		uid, _ := strconv.Atoi(service.Uid) // always a number on Unix
		users = append(users, uid)
	}
	return users
}

// newest returns the note for url that was written last, or nil.
func newest(h system.Host, url string) *os.File {
	var found *os.File
	var last time.Time
	for _, u := range listenersFor(h, url) {
		for _, uid := range trustedUsers() {
			f, written := open(pathOf(h, uid, u), os.O_RDONLY, uid)
			if written.After(last) {
				found, f, last = f, found, written
			}
			_ = f.Close() // may be nil
		}
	}
	return found
}

// listenersFor returns the URLs at which a server on this machine would get the calls to url.
func listenersFor(h system.Host, url string) []endpoint.URL {
	u, err := endpoint.ParseURL(url)
	if err != nil {
		u, err = endpoint.ParseURL("http://" + url) // clients may omit the scheme
	}
	if err != nil {
		return nil
	}
	own, _ := h.OS().Addresses()
	local := u.Loopback() || slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), u.Host()+"/") })
	if u.Network() == "unix" || !local {
		return []endpoint.URL{u}
	}
	_, port, _ := net.SplitHostPort(u.Address)
	return []endpoint.URL{u, {Scheme: u.Scheme, Address: ":" + port}}
}

// removeExpired keeps the files of servers with ever new addresses from piling up.
func removeExpired(prefix string, age time.Duration) {
	paths, _ := filepath.Glob(prefix + "*")
	for _, path := range paths {
		f, written := open(path, os.O_RDONLY, os.Geteuid())
		if f != nil && time.Since(written) > age && !isLocked(f) {
			_ = os.Remove(path)
		}
		_ = f.Close() // may be nil
	}
}
