package systems

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Disk is an ext4 file system on its own loop device.
type Disk struct{ dir string }

// Wear is what a device has received, including the file system's journal.
type Wear struct{ Bytes, Flushes int64 }

// MountDisk creates dir and mounts a new Disk on it, with its image beside it. It needs root.
func MountDisk(dir string) (Disk, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Disk{}, err
	}
	// Lazy initialization would write in the background for minutes.
	if err := execute("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", dir+".img", "4G"); err != nil {
		return Disk{}, err
	}
	return Disk{dir}, execute("mount", "-o", "loop", dir+".img", dir)
}

// Unmount also frees the loop device.
func (d Disk) Unmount() error { return execute("umount", d.dir) }

// Wear syncs the file system, so that postponed writes count, and reads the device's counters.
func (d Disk) Wear() (Wear, error) {
	var info unix.Stat_t
	if err := errors.Join(execute("sync", "-f", d.dir), unix.Stat(d.dir, &info)); err != nil {
		return Wear{}, err
	}
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev))
	stat, err := os.ReadFile(path)
	if err != nil {
		return Wear{}, err
	}
	const sectorsField, flushesField, sectorBytes = 6, 15, 512
	counters := strings.Fields(string(stat))
	if len(counters) <= flushesField {
		return Wear{}, fmt.Errorf("%s does not count flushes: use Linux 5.5 or newer", path)
	}
	sectors, sectorsErr := strconv.ParseInt(counters[sectorsField], 10, 64)
	flushes, flushesErr := strconv.ParseInt(counters[flushesField], 10, 64)
	return Wear{sectors * sectorBytes, flushes}, errors.Join(sectorsErr, flushesErr)
}

func execute(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}
