package store

import (
	"context"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// ExportLive is Export as if the data were compacted at its current revision. It also returns the
// position of the exported state, from which the log continues it.
func (s *Store) ExportLive(ctx context.Context) (*Export, eventlog.Position, error) {
	scan, st, err := s.scan(ctx)
	if err != nil {
		return nil, 0, err
	}
	live := *st
	live.compacted = st.revision
	return s.newExport(scan, &live), st.position, nil
}
