package raftlog

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// CheckDatabaseWAL returns an eventlog.ErrCorrupt if SQLite's WAL in the data directory of a
// node is damaged and the Raft log cannot replace what follows the damage. It changes nothing.
//
// Call it before the database is opened. SQLite takes damage for the end of the WAL, and its
// first checkpoint would write old pages over the newer ones that a repair can still recover.
// A torn end is normal on a node, so damage alone is no reason to refuse.
func CheckDatabaseWAL(ctx context.Context, dir string) error {
	db, err := sqlite.Inspect(dir)
	if err != nil {
		return nil // opening the database reports it
	}
	defer db.Close()
	damage := db.CheckWAL()
	if !errors.Is(damage, eventlog.ErrCorrupt) {
		return nil
	}
	log, err := Inspect(dir)
	if errors.Is(err, eventlog.ErrCorrupt) {
		return hints.Damaged.Errorf("%w; the Raft log cannot replace what follows the damage: %w. Nothing was changed", damage, err)
	}
	if err != nil || log.Durable == nil {
		return nil // opening the Raft log reports it
	}
	var last eventlog.Record
	if last.Seq, err = db.Newest(); err == nil {
		err = db.Rows(ctx, last.Seq, 1, func(s *sqlite.Stored) error {
			last.Key = s.Key
			_, err := eventlog.DecodeHeader(s.Header, &last)
			return err
		})
	}
	if sqlite.Damage(err) || err == nil && last.Position < *log.Durable {
		return hints.Damaged.Errorf("%w; the Raft log begins after position %d, and cannot replace what follows the damage. Nothing was changed",
			damage, *log.Durable)
	}
	return nil
}
