package sqllog

import (
	"context"
	"database/sql"
	"errors"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
)

// The time of the renewal of lease 0, in milliseconds, is the number of the lessor's term. Each claim that takes the role
// subtracts one. Older releases delete all renewals when they take it, and so does a claim after the database's clock has
// gone back. The count then starts again from the clock, so the next term follows no known one.

var _ deadlines.Keeper = roster{}

// heldTerm is a result of SQL.Term.
type heldTerm struct {
	number int64
	held   bool
}

// term shares its query with concurrent calls.
func (l *Log) term(ctx context.Context) (heldTerm, error) {
	if err := l.Ready(ctx); err != nil {
		return heldTerm{}, err
	}
	return l.terms.Join(ctx, l.Life, func(*heldTerm) {}, func(t *heldTerm) error {
		return l.try(context.Background(), func(ctx context.Context, c Conn) error {
			err := c.QueryRow(ctx, l.SQL.Term, l.Instance).Scan(&t.number)
			if errors.Is(err, sql.ErrNoRows) {
				return nil
			}
			t.held = err == nil
			return err
		})
	})
}

func (r roster) Term(ctx context.Context) (deadlines.Term, error) {
	t, err := r.log.term(ctx)
	if err != nil || t.number == 0 {
		return deadlines.Term{}, err
	}
	return deadlines.Term{Number: uint64(t.number), Previous: uint64(t.number + 1)}, nil
}

func (r roster) Confirm(ctx context.Context) (bool, error) {
	t, err := r.log.term(ctx)
	return t.held, err
}
