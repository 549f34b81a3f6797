package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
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

	// Expired leases always stay, since their revoke may be in flight. An instance that
	// keeps the row only deletes the remains of leases that clients have revoked.
	clearRenewals  = "DELETE FROM keelson_renewal WHERE NOT expired AND (? OR until < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR)"
	clearDeadlines = "DELETE FROM keelson_deadline WHERE ? OR until < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR"

	extendDeadlines = "INSERT INTO keelson_deadline (lease, until) SELECT lease, until FROM keelson_renewal WHERE NOT expired" + orPostpone
	shiftDeadlines  = "UPDATE keelson_deadline SET until = until + INTERVAL ? MICROSECOND"
	selectMarked    = "SELECT COUNT(*) > 0 FROM keelson_deadline WHERE lease = 0"

	selectTaken = "SELECT " + claimRuns + " FROM keelson_lessor WHERE id = 1"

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
	selectTimesLeft = "SELECT lease, TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), until) / 1e6 FROM (" +
		"SELECT lease, until FROM keelson_renewal WHERE NOT expired UNION ALL SELECT lease, until FROM keelson_deadline) n"
	selectTimeLeft = "SELECT TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), MAX(until)) / 1e6, COALESCE(MAX(by_lessor), FALSE) FROM (" +
		"SELECT until, expired AS by_lessor FROM keelson_renewal WHERE lease = ? " +
		"UNION ALL SELECT until, TRUE FROM keelson_deadline WHERE lease = ?) n"

	deleteDeadlines = "DELETE FROM keelson_deadline WHERE lease IN "
	deleteRenewals  = "DELETE FROM keelson_renewal WHERE lease IN "

	// maxTTL, in seconds, is a time that a DATETIME can hold. A lease may have more.
	maxTTL = int64(sharedlog.MaxLeft / time.Second)

	claimSeconds = int(sharedlog.ClaimTerm / time.Second)
)

func (c conn) Claim(ctx context.Context, kind sqllog.ClaimKind) (held bool, err error) {
	err = c.Transaction(ctx, func() (err error) {
		if kind != sqllog.Keep {
			held, err = c.takeLessor(ctx, kind == sqllog.Regain)
			return err
		}
		if held, err = c.update(ctx, keepLessor, c.l.core.Instance, claimSeconds, c.l.core.Instance); !held {
			return err
		}
		return c.clearLeases(ctx, false)
	})
	return held, err
}

// takeLessor is Claim for an instance that is not the lessor yet.
func (c conn) takeLessor(ctx context.Context, regain bool) (bool, error) {
	var own, marked bool
	var vacant, turns int64
	if err := c.QueryRow(ctx, selectLessor, c.l.core.Instance).Scan(&own, &vacant, &turns); errors.Is(err, sql.ErrNoRows) {
		return false, nil // the caller explains it
	} else if err != nil {
		return false, err
	}
	ahead := -vacant >= sqllog.MaxClaim.Microseconds()
	free := ahead || vacant >= 0
	if !own && !free || regain && (ahead || !own) {
		return false, nil
	}
	if held, err := c.update(ctx, takeLessor, c.l.core.Instance, claimSeconds, turns); !held {
		return false, err
	}
	if err := c.QueryRow(ctx, selectMarked).Scan(&marked); err != nil {
		return false, err
	}
	if ahead || !marked && !regain {
		return true, c.clearLeases(ctx, true)
	}
	if err := c.Exec(ctx, extendDeadlines); err != nil {
		return false, err
	}
	return true, c.Exec(ctx, shiftDeadlines, max(0, vacant))
}

// clearLeases deletes the renewals and deadlines: all, or only those that have long passed.
func (c conn) clearLeases(ctx context.Context, all bool) error {
	if err := c.Exec(ctx, clearRenewals, all); err != nil {
		return err
	}
	return c.Exec(ctx, clearDeadlines, all)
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

func (c conn) MarkDeadlines(ctx context.Context, set bool) error {
	return c.Transaction(ctx, func() error {
		if held, err := c.update(ctx, holdLessor, c.l.core.Instance); !held {
			return cmp.Or(err, ErrNotLessor)
		}
		if set {
			return c.SetDeadlines(ctx, []int64{0}, []time.Duration{sharedlog.MaxLeft})
		}
		return c.Exec(ctx, clearDeadlines, true)
	})
}
