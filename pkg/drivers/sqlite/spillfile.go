package sqlite

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// The spill is a file in shared memory. On a disk, the kernel would write it back, commit each
// new modification time to the file system's journal, and make writers wait for that. Memory also
// survives whole or not at all, so its presence proves that nothing was lost.
//
//	block 0    salt(8), home(16): the device and inode of the data directory
//	block 1 …  entries as in the journal, each beginning on a block
//
// keelson.db-lazy is a durable copy of block 0, from which the spill's name follows. Where shared
// memory does not outlive the process, that file takes the entries itself, and proves nothing.
const (
	spillSuffix = "-lazy"
	spillBlock  = 64
	saltSize    = 8
	homeSize    = 16

	sharedMemory = "/dev/shm"
	tmpfsMagic   = 0x01021994
)

// memoryLasts reports whether there is shared memory that outlives this process. Docker and
// Podman give a container a new one at each start. Tests replace the function.
var memoryLasts = func() bool {
	var fs syscall.Statfs_t
	if syscall.Statfs(sharedMemory, &fs) != nil || fs.Type != tmpfsMagic {
		return false
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // without it, nothing suggests a container
	return absent("/.dockerenv") && absent("/run/.containerenv") || !bytes.Contains(mounts, []byte("\nshm "+sharedMemory+" "))
}

// home tells the data directory from its copies.
func (l *Log) home() []byte {
	var dir syscall.Stat_t
	_ = syscall.Stat(filepath.Dir(l.path), &dir) // zeros make it look like a copy, which is safe
	sum := sha256.Sum256(fmt.Append(nil, dir.Dev, dir.Ino))
	return sum[:homeSize]
}

// spillPath returns the path in shared memory for a block 0. It does not reveal the salt, so
// another user cannot forge the file after a reboot.
func spillPath(header []byte) string {
	sum := sha256.Sum256(header)
	return filepath.Join(sharedMemory, fmt.Sprintf("keelson-%x", sum[:16]))
}

// createSpill returns the file for the entries, and their salt.
func (l *Log) createSpill() (*os.File, uint64, error) {
	header := make([]byte, spillBlock)
	_, _ = rand.Read(header[:saltSize]) // never fails
	copy(header[saltSize:], l.home())
	salt := binary.BigEndian.Uint64(header)
	if err := durable.Write(l.path+spillSuffix, header); err != nil {
		return nil, 0, err
	}
	why := errors.New("it is missing, or is discarded with the container")
	if memoryLasts() {
		var file *os.File
		if file, why = os.OpenFile(spillPath(header), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); why == nil {
			if _, why = file.Write(header); why == nil {
				return file, salt, nil
			}
			if err := errors.Join(file.Close(), os.Remove(file.Name())); err != nil {
				return nil, 0, err
			}
		}
	}
	fix := "in a container, mount the host's " + sharedMemory
	if space.IsFull(why) {
		fix = "free 8 MiB there, and restart keelson"
		l.spill.displaced.Store(true)
	}
	l.logger.WithError(why).Warn(hints.LazyFlag + " cannot use " + sharedMemory + ", so it writes more to the disk, and every crash makes clients list again; " + fix)
	file, err := os.OpenFile(l.path+spillSuffix, os.O_RDWR, 0)
	return file, salt, err
}

// loadSpill returns the content of a spill, or nil if it has no block 0 or cannot be read.
func loadSpill(path string) []byte {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer file.Close()
	if content, err := readSpillFile(file); err == nil && len(content) >= spillBlock {
		return content
	}
	return nil
}

func readSpillFile(file *os.File) ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(file, 0, spillBytes))
}

// spillEntries yields the offset and the encoded batch of each intact entry after a position.
func spillEntries(content []byte, after int64) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for at := spillBlock; at < len(content); at += spillBlock {
			data := sqlitefile.EntryData(content[at:], content[:saltSize])
			if data != nil && int64(binary.BigEndian.Uint64(content[at+saltSize:])) > after && !yield(at, data) {
				return
			}
			at += (entryHeader + len(data) - 1) / spillBlock * spillBlock
		}
	}
}

// readSpill returns the batches that follow the head without a gap, and whether clients have
// certainly seen no later one. Nothing in a spill was promised to last, so a fault is no error.
func (l *Log) readSpill() (batches []*eventlog.Batch, complete bool) {
	content := loadSpill(l.path + spillSuffix)
	if content == nil {
		return nil, false
	}
	if memory := loadSpill(spillPath(content[:spillBlock])); bytes.HasPrefix(memory, content[:spillBlock]) {
		content, complete = memory, l.ownsSpill(memory) // the original of a copy may still be running
	}
	head := l.head.position.Load()
	for _, data := range spillEntries(content, head) {
		if batch, err := eventlog.DecodeBatch(data); err == nil {
			batches = append(batches, batch)
		} else {
			complete = false
		}
	}
	slices.SortFunc(batches, func(a, b *eventlog.Batch) int { return cmp.Compare(a.Base, b.Base) })
	for i, batch := range batches {
		if int64(batch.Base) != head+int64(i) {
			return batches[:i], false
		}
	}
	return batches, complete
}

func (l *Log) ownsSpill(header []byte) bool { return bytes.HasPrefix(header[saltSize:], l.home()) }

// removeSpill removes the files. Without the note in the database, leftovers are ignored.
func (l *Log) removeSpill() {
	if content := loadSpill(l.path + spillSuffix); content != nil && l.ownsSpill(content) {
		_ = os.Remove(spillPath(content[:spillBlock]))
	}
	_ = os.Remove(l.path + spillSuffix)
}
