package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// One instance at a time keeps the deadlines of leases: the one that the row in
// keelson_lessor names, until the time in that row, by the database's clock. The other
// instances write the renewals that they receive into keelson_renewal. A row there says
// that a lease was renewed, or that it has expired, whichever came first.

const (
	// If the time in the row is too far ahead, another clock has set it: that of the server
	// before a failover. The row is then free, and even its holder must take it again, since
	// the times of the renewals come from that clock, too. The 20 s are sqllog.MaxClaim.
	claimRuns = "until > UTC_TIMESTAMP(6) AND until < UTC_TIMESTAMP(6) + INTERVAL 20 SECOND"

	// selectLessor returns whether this instance had the row last, and for how many microseconds it has been free. It
	// takes no lock, with which a slow instance would hold up the lessor. So takeLessor compares the turns.
	selectLessor = "SELECT holder = ?, TIMESTAMPDIFF(MICROSECOND, until, UTC_TIMESTAMP(6)), turns FROM keelson_lessor WHERE id = 1"
	setLessor    = "UPDATE keelson_lessor SET holder = ?, until = UTC_TIMESTAMP(6) + INTERVAL ? SECOND, turns = turns + 1 WHERE id = 1"
	takeLessor   = setLessor + " AND turns = ?"
	keepLessor   = setLessor + " AND holder = ? AND " + claimRuns

	// Expired leases always stay, since their revoke may be in flight. The rows that have long
	// passed are the remains of leases that clients have revoked.
	clearRenewals  = "DELETE FROM keelson_renewal WHERE NOT expired AND (? OR until < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR)"
	clearDeadlines = "DELETE FROM keelson_deadline WHERE ? OR until < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR"

	selectTerm = "SELECT COALESCE((SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', until) DIV 1000 FROM keelson_renewal WHERE lease = 0), 0)"
	setTerm    = insertRenewals + "(0, TIMESTAMP '1970-01-01 00:00:00' + INTERVAL ? * 1000 MICROSECOND, FALSE)" +
		" ON DUPLICATE KEY UPDATE until = VALUES(until)"

	selectHadLessor = "SELECT COUNT(*) > 0 FROM keelson_lessor WHERE id = 1 AND holder = ?"
	selectTaken     = "SELECT " + claimRuns + " FROM keelson_lessor WHERE id = 1"

	// releaseLessor leaves a free row alone, because its time tells the next claim about the database's clock.
	releaseLessor = "UPDATE keelson_lessor SET until = UTC_TIMESTAMP(6) WHERE id = 1 AND holder = ? AND " + claimRuns

	// holdLessor locks the row until the transaction ends: nobody can take it before.
	holdLessor = "UPDATE keelson_lessor SET turns = turns + 1 WHERE id = 1 AND holder = ? AND until > UTC_TIMESTAMP(6)"

	insertRenewals = "INSERT INTO keelson_renewal (lease, until, expired) VALUES "
	renewal        = "(?, UTC_TIMESTAMP(6) + INTERVAL ? SECOND, FALSE)"
	orRenew        = " ON DUPLICATE KEY UPDATE until = IF(expired, until, VALUES(until))"
	expiry         = "(?, UTC_TIMESTAMP(6), TRUE)"
	orExpire       = " ON DUPLICATE KEY UPDATE expired = expired OR until <= UTC_TIMESTAMP(6)"

	selectLeft    = "SELECT lease, TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), until) / 1e6 FROM keelson_renewal WHERE NOT expired AND lease IN "
	selectExpired = "SELECT lease FROM keelson_renewal WHERE expired"

	insertDeadlines = "INSERT INTO keelson_deadline (lease, until) VALUES "
	deadline        = "(?, UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)"
	orPostpone      = " ON DUPLICATE KEY UPDATE keelson_deadline.until = GREATEST(keelson_deadline.until, VALUES(until))"
	selectTimeLeft  = "SELECT TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), MAX(until)) / 1e6, COALESCE(MAX(by_lessor), FALSE) FROM (" +
		"SELECT until, expired AS by_lessor FROM keelson_renewal WHERE lease = ? " +
		"UNION ALL SELECT until, TRUE FROM keelson_deadline WHERE lease = ?) n"

	deleteDeadlines = "DELETE FROM keelson_deadline WHERE lease IN "
	deleteRenewals  = "DELETE FROM keelson_renewal WHERE lease IN "

	// maxTTL, in seconds, is a time that a DATETIME can hold. A lease may have more.
	maxTTL = int64(sqllog.MaxLeft / time.Second)

	claimSeconds = int(sqllog.ClaimTerm / time.Second)
)

func (c conn) Claim(ctx context.Context, term int64) (held bool, previous int64, err error) {
	first := term != 0
	err = c.Transaction(ctx, func() (err error) {
		var ahead bool
		if first {
			held, ahead, err = c.takeLessor(ctx)
		} else {
			held, err = c.update(ctx, keepLessor, c.l.core.Instance, claimSeconds, c.l.core.Instance)
		}
		if !held {
			return err
		}
		if err := c.Exec(ctx, clearRenewals, ahead); err != nil {
			return err
		}
		if err := c.Exec(ctx, clearDeadlines, first); err != nil || !first {
			return err
		}
		if err := c.QueryRow(ctx, selectTerm).Scan(&previous); err != nil {
			return err
		}
		return c.Exec(ctx, setTerm, term)
	})
	return held, previous, err
}

// takeLessor takes the row if it is free. ahead is set if the time in it came from another clock.
func (c conn) takeLessor(ctx context.Context) (held, ahead bool, _ error) {
	var own bool
	var vacant, turns int64
	if err := c.QueryRow(ctx, selectLessor, c.l.core.Instance).Scan(&own, &vacant, &turns); errors.Is(err, sql.ErrNoRows) {
		return false, false, nil // the caller explains it
	} else if err != nil {
		return false, false, err
	}
	ahead = -vacant >= sqllog.MaxClaim.Microseconds()
	if !own && !ahead && vacant < 0 {
		return false, false, nil
	}
	held, err := c.update(ctx, takeLessor, c.l.core.Instance, claimSeconds, turns)
	return held, ahead, err
}

// update runs a statement and reports whether it has found a row to change.
func (c conn) update(ctx context.Context, query string, args ...any) (bool, error) {
	result, err := c.my.ExecContext(ctx, query, args...)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

// Renew keeps the rows locked until it knows which leases have expired. Otherwise a lease
// that is forgotten meanwhile would look renewed.
func (c conn) Renew(ctx context.Context, ids, seconds []int64) (map[int64]bool, error) {
	args := make([]any, 0, 2*len(ids))
	for i, id := range ids {
		args = append(args, id, min(seconds[i], maxTTL))
	}
	renewed := make(map[int64]bool, len(ids))
	return renewed, c.Transaction(ctx, func() error {
		if err := c.Exec(ctx, insertRenewals+list(renewal, len(ids))+orRenew, args...); err != nil {
			return err
		}
		left, err := c.timeLeft(ctx, ids)
		for id := range left {
			renewed[id] = true
		}
		return err
	})
}

// timeLeft returns the remaining time of those leases that were renewed and have not
// expired.
func (c conn) timeLeft(ctx context.Context, ids []int64) (map[int64]time.Duration, error) {
	left := make(map[int64]time.Duration)
	return left, sqllog.ReadTimesLeft(ctx, c, left, selectLeft+"("+numbers(ids)+")")
}

func (c conn) Expire(ctx context.Context, ids []int64) (left map[int64]time.Duration, err error) {
	err = c.Transaction(ctx, func() (err error) {
		if held, err := c.update(ctx, holdLessor, c.l.core.Instance); !held {
			return cmp.Or(err, ErrNotLessor)
		}
		if len(ids) == 0 {
			return nil
		}
		if err := c.Exec(ctx, insertRenewals+list(expiry, len(ids))+orExpire, c.List(ids...)...); err != nil {
			return err
		}
		left, err = c.timeLeft(ctx, ids)
		return err
	})
	return left, err
}

func (c conn) Forget(ctx context.Context, ids []int64) error {
	if len(ids) == 0 {
		return nil
	}
	in := "(" + numbers(slices.Sorted(slices.Values(ids))) + ")"
	return c.Transaction(ctx, func() error { return c.execAll(ctx, deleteRenewals+in, deleteDeadlines+in) })
}

func (c conn) SetDeadlines(ctx context.Context, ids []int64, left []time.Duration) error {
	args := make([]any, 0, 2*len(ids))
	for i, id := range ids {
		args = append(args, id, left[i].Microseconds())
	}
	return c.Exec(ctx, insertDeadlines+list(deadline, len(ids))+orPostpone, args...)
}
