package store

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// ExportLive is Export as if the data were compacted at its current revision. It also returns the
// position of the exported state, from which the log continues it.
func (s *Store) ExportLive(ctx context.Context) (*Export, eventlog.Position, error) {
	scan, st, err := s.scan(ctx)
	if err != nil {
		return nil, 0, err
	}
	if err := s.Sync(ctx, st.position); err != nil { // else a power cut could give the position to another batch
		return nil, 0, errors.Join(err, scan.Close())
	}
	live := *st
	live.compacted = st.revision
	return s.newExport(scan, &live), st.position, nil
}
