package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// OpenReadOnly opens the log of a schema in its present state. The errors are those of
// Inspect.
func OpenReadOnly(ctx context.Context, url string) (*sharedlog.ReadOnly, error) {
	in, err := Inspect(ctx, url)
	if err != nil {
		return nil, err
	}
	return &sharedlog.ReadOnly{Reads: state{in}}, nil
}

// state implements sharedlog.Snapshot with an Inspector.
type state struct{ *Inspector }

func (s state) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	return s.log.core.LoadFrom(ctx, conn{s.conn, s.log}, fn)
}

func (s state) Scan(through int64) eventlog.Scan {
	return s.log.core.ScanFrom(conn{s.conn, s.log}, through)
}

func (s state) InUse(ctx context.Context) bool {
	var readers int
	err := s.try(ctx, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, s.log.sql.readers, sharedlog.ReaderTerm.Seconds()).Scan(&readers)
	})
	return err != nil || readers > 0
}
