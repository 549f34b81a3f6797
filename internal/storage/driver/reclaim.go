package driver

import (
	"context"
	"errors"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Reclaim starts only if it can free at least reclaimBytes: it has to write, too. If it
// takes longer than reclaimTime, it stops and goes on a second later.
const (
	reclaimBytes = 256 << 10
	reclaimTime  = 10 * time.Second
)

// Reclaim returns a function for space.Watch.Run. When the disk is full, it returns
// unused space of the server's log to the file system.
func Reclaim(server Server, log *logrus.Entry) func(context.Context) {
	return func(ctx context.Context) {
		now := server.Now()
		if size := now.Log.Size(); now.Phase != Serving || size.Total-size.InUse < reclaimBytes {
			return
		}
		bounded, cancel := context.WithTimeout(ctx, reclaimTime)
		defer cancel()
		if err := now.Log.Defragment(bounded, eventlog.FreeSpace); err != nil && !errors.Is(err, eventlog.ErrFull) && bounded.Err() == nil { // the watch reports a full disk itself
			log.WithError(err).Warn("the disk is full, and the database cannot release its unused space; retrying")
		}
	}
}
