package systems

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is resident memory in bytes.
type Memory struct {
	Anonymous int64 // heap and stacks, which the kernel cannot reclaim without swap
	Mapped    int64 // pages of files, including the executable, which the kernel can reclaim
}

func readMemory(pid int) (Memory, error) {
	status, err := fields(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	return Memory{Anonymous: status["RssAnon"] << 10, Mapped: (status["RssFile"] + status["RssShmem"]) << 10}, err
}

// Memory returns the sum over the server's running processes, without its database.
func (s *Server) Memory() (total Memory) {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	for _, p := range s.processes {
		m, _ := readMemory(p.cmd.Process.Pid) // a killed node uses none
		total.Anonymous += m.Anonymous
		total.Mapped += m.Mapped
	}
	return total
}

// WatchMemory samples the server's memory until peak is called, which returns the highest
// value of each kind. The kernel tracks only the peak of their sum.
func (s *Server) WatchMemory() (peak func() Memory) {
	stop, result := make(chan struct{}), make(chan Memory)
	go func() {
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		var most Memory
		for stopped := false; !stopped; {
			select {
			case <-tick.C:
			case <-stop:
				stopped = true
			}
			now := s.Memory()
			most = Memory{max(most.Anonymous, now.Anonymous), max(most.Mapped, now.Mapped)}
		}
		result <- most
	}()
	return func() Memory {
		close(stop)
		return <-result
	}
}

// newMemoryGroup creates a cgroup, version 1 or 2, with a limit that includes the page cache.
func newMemoryGroup(limit int64) (dir string, err error) {
	return newGroup("memory", "limit_in_bytes", limit)
}

// newGroup creates a cgroup with one limit. setting is its name in version 1.
func newGroup(controller, setting string, limit int64) (dir string, err error) {
	for _, version := range []struct{ root, file string }{
		{"/sys/fs/cgroup/" + controller, controller + "." + setting},
		{"/sys/fs/cgroup", controller + ".max"},
	} {
		if dir, err = os.MkdirTemp(version.root, "keelson-bench-"); err != nil {
			continue
		}
		file := filepath.Join(dir, version.file)
		if _, err = os.Stat(file); err == nil { // it is missing without the controller
			err = os.WriteFile(file, []byte(strconv.FormatInt(limit, 10)), 0)
		}
		if err == nil {
			return dir, nil
		}
		_ = os.Remove(dir)
	}
	return "", fmt.Errorf("a limit needs root and the %s controller of cgroups: %w", controller, err)
}

// Evict drops the files below dir from the page cache.
func Evict(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}
