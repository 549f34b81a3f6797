// Package headroom keeps snapshots and old versions from taking the disk space that the kubelet
// needs. It evicts pods when less than 10% is free, long before writes would fail.
package headroom

import (
	"math"
	"slices"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// Margin is the percentage of the disk that one kind of data leaves free beyond the kubelet's.
// The least valuable kind has the largest, and so gives way first.
type Margin int64

// The kinds of data.
const (
	Noise     Margin = 3 // uncompacted versions, and those of noisy objects in the history
	Snapshots Margin = 2 // all but the newest
	History   Margin = 1
)

// Allowance returns how many bytes a kind of data may take in dir, where it now takes used.
func (m Margin) Allowance(dir string, used int64) int64 {
	total, free, err := durable.Space(dir)
	if err != nil || total == math.MaxInt64 { // the file system does not tell
		return math.MaxInt64
	}
	needed := max(total/10, space.Spare(dir)) + total/100*int64(m)
	negligible := max(total/1000, min(total/50, 8<<20)) // when other programs fill the disk, deleting this little would not help
	return max(used+free-needed, negligible)
}

// LogAllowance is Allowance for a log whose current keys take live bytes. Its old versions are
// noise, except for 0.4% of the disk: with less, ordinary writes would be throttled.
func LogAllowance(dir string, used, live int64) int64 {
	total, _, err := durable.Space(dir)
	if err != nil {
		return math.MaxInt64
	}
	return max(Noise.Allowance(dir, used), min(History.Allowance(dir, used), live+total/250))
}

// OnNodeDisk reports whether dir shares a file system with the data or with the kubelet.
func OnNodeDisk(dir, dataDir string) bool {
	var here syscall.Stat_t
	return syscall.Stat(dir, &here) == nil && slices.ContainsFunc([]string{dataDir, "/var/lib", "/var/lib/kubelet"}, func(path string) bool {
		var other syscall.Stat_t
		return syscall.Stat(path, &other) == nil && other.Dev == here.Dev
	})
}
