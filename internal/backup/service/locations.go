package service

import (
	"context"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// SnapshotLocation returns where scheduled snapshots go, and whether that is known to be the data's file system.
func (s *Service) SnapshotLocation() (location string, besideData bool) {
	return s.locate(s.snapshotStore)
}

// ContinuousLocation is SnapshotLocation for the continuous backup.
func (s *Service) ContinuousLocation() (location string, besideData bool) {
	return s.locate(s.logStore)
}

func (s *Service) locate(store objstore.Store) (location string, besideData bool) {
	location, dir := store.String(), s.Location.Directory()
	if objstore.IsS3(location) || dir == "" {
		return location, false
	}
	select {
	case result := <-s.locating.DoChan(location, func() (any, error) {
		var data, backup syscall.Stat_t
		return syscall.Stat(dir, &data) == nil && syscall.Stat(location, &backup) == nil && data.Dev == backup.Dev, nil
	}):
		return location, result.Val.(bool)
	case <-time.After(250 * time.Millisecond): // a share may hang
		return location, false
	}
}

// KeepsDeleted reports whether a location is in a versioned bucket that is not known to expire deleted objects.
func (s *Service) KeepsDeleted(location string) bool {
	_, keeps := s.versioned.Load(location)
	return keeps
}

func (s *Service) watchVersions(ctx context.Context, in objstore.Store) {
	bucket, ok := in.(*objstore.S3)
	if !ok {
		return
	}
	objstore.WatchVersions(ctx, bucket, func(keeps bool) {
		if !keeps {
			s.versioned.Delete(in.String())
		} else if _, known := s.versioned.Swap(in.String(), true); !known {
			s.Log.WithField("place", in.String()).Warn("the bucket is versioned, so it keeps expired backups and their Secrets: " +
				"add a lifecycle rule that expires noncurrent versions, and allow s3:GetLifecycleConfiguration")
		}
	})
}
