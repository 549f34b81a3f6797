package service

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

// Without a volume, the continuous backup has the only lasting copy of the data. Such a server limits what it can lose:
// it refuses writes while the backup is overdue, and tries longer to upload the rest when it stops.

// defaultMaxLag is also the lag from which keelson status reports the backup.
const defaultMaxLag = time.Minute

func (s *Service) parseMaxLag() error {
	dir := s.Location.Directory()
	switch {
	case s.ContinuousMaxLag < 0:
		return fmt.Errorf("--continuous-backup-max-lag %s is negative: use a time such as 1m", s.ContinuousMaxLag)
	case s.ContinuousMaxLag > 0 && (s.Continuous == "" || dir == ""):
		return errors.New("--continuous-backup-max-lag needs --continuous-backup, and data in a directory: remove it")
	case s.ContinuousMaxLag == 0 && s.Continuous != "" && s.RestoreIfEmpty && isVolatile(s.Host, dir):
		s.ContinuousMaxLag = defaultMaxLag
	}
	return nil
}

// isVolatile reports whether dir is in memory or in a pod's emptyDir.
func isVolatile(h system.Host, dir string) (volatile bool) {
	if dir == "" {
		return false
	}
	mounts, _ := fs.ReadFile(h.Files(), "proc/self/mountinfo") // only Linux has it
	dir, longest := realPath(dir)+"/", 0
	for line := range strings.Lines(string(mounts)) {
		m := mountEntry.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		source, point := m[1], strings.TrimSuffix(unescape(m[2]), "/")+"/"
		if strings.HasPrefix(dir, point) && len(point) >= longest {
			inMemory := strings.Contains(line, " - tmpfs ") || strings.Contains(line, " - ramfs ")
			longest, volatile = len(point), inMemory || strings.Contains(source, "/kubernetes.io~empty-dir/")
		}
	}
	return volatile
}

// Overdue reports whether the server must refuse writes, because they would not reach the continuous backup. It does not block.
func (s *Service) Overdue() bool { return s.metrics != nil && s.metrics.Overdue() }

// lagLimit is the lag beyond which the server refuses writes, or 0 if it never does.
func (s *Service) lagLimit() time.Duration {
	if s.ContinuousMaxLag == 0 {
		return 0
	}
	return s.ContinuousMaxLag + s.ContinuousInterval
}
