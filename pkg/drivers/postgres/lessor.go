package postgres

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// One instance at a time keeps the deadlines of leases: the one that the row in lessor
// names, until the time in that row, by the database's clock. The other instances write
// the renewals that they receive into the table renewal. A row there says that a lease
// was renewed, or that it has expired, whichever came first.

const (
	// claimLessor takes ($3, with the term $5) or keeps the row; see sqllog.Leases. Expired leases always stay,
	// since their revoke may be in flight. Otherwise it deletes the remains of leases that
	// clients have revoked.
	//
	// If the time in the row is too far ahead, another clock has set it: that of the
	// server before a failover. The row is then free, and even its holder must take it
	// again, since the times of the renewals come from that clock, too.
	claimLessor = `WITH claimed AS (
			UPDATE keelson.lessor l SET holder = $1, until = now() + $2 * interval '1 second'
			FROM (SELECT until >= now() + $4 * interval '1 second' AS ahead FROM keelson.lessor WHERE id = 1) was
			WHERE id = 1 AND CASE WHEN l.until > now() AND l.until < now() + $4 * interval '1 second' THEN holder = $1 ELSE $3 END
			RETURNING ahead
		), termed AS (
			INSERT INTO keelson.renewal (lease, until, expired)
			SELECT 0, 'epoch'::timestamptz + $5::bigint * interval '1 millisecond', false FROM claimed WHERE $3
			ON CONFLICT (lease) DO UPDATE SET until = excluded.until
		), cleared AS (
			DELETE FROM keelson.renewal USING claimed
			WHERE lease <> 0 AND NOT expired AND (ahead OR until < now() - interval '1 hour')
		), past AS (
			DELETE FROM keelson.deadline USING claimed WHERE $3 OR until < now() - interval '1 hour'
		)
		SELECT count(*), coalesce(min((SELECT round(extract(epoch FROM until) * 1000)::bigint FROM keelson.renewal
			WHERE lease = 0 AND NOT ahead)), 0), ` + unawaited + ` FROM claimed`

	selectHadLessor = "SELECT count(*) > 0 FROM keelson.lessor WHERE id = 1 AND holder = $1"

	// claimRuns says whether an instance holds the row. The 20 s are sqllog.MaxClaim.
	claimRuns = "until > now() AND until < now() + interval '20 seconds'"

	// releaseLessor leaves a free row alone, because its time tells the next claim about the database's clock.
	releaseLessor = "UPDATE keelson.lessor SET until = now() WHERE id = 1 AND holder = $1 AND " + claimRuns + " RETURNING " + unawaited

	renewLeases = `INSERT INTO keelson.renewal (lease, until, expired)
		SELECT lease, now() + ttl * interval '1 second', false FROM unnest($1::bigint[], $2::bigint[]) AS r (lease, ttl)
		ON CONFLICT (lease) DO UPDATE SET until = excluded.until WHERE NOT renewal.expired
		RETURNING lease, ` + hearWarnings

	// expireLeases does nothing for an instance that is not the lessor any more. The next
	// lessor cannot take the row before this statement is done, and sees its result.
	expireLeases = `WITH held AS (
			SELECT id FROM keelson.lessor WHERE id = 1 AND holder = $2 AND until > now() FOR SHARE
		)
		INSERT INTO keelson.renewal (lease, until, expired)
		SELECT lease, now(), true FROM held, unnest($1::bigint[]) AS r (lease)
		ON CONFLICT (lease) DO UPDATE SET expired = true WHERE renewal.until <= now()
		RETURNING lease, ` + hearWarnings

	selectLeft = `SELECT lease, extract(epoch FROM until - now())::double precision FROM keelson.renewal
		WHERE lease = ANY($1) AND NOT expired`

	selectTaken   = "SELECT " + claimRuns + " FROM keelson.lessor WHERE id = 1"
	selectHolds   = "SELECT count(*) > 0 FROM keelson.lessor WHERE id = 1 AND holder = $1 AND until > now()"
	selectExpired = "SELECT lease FROM keelson.renewal WHERE expired ORDER BY lease"

	upsertDeadlines = `WITH noted AS (
			INSERT INTO keelson.deadline (lease, until)
			SELECT lease, now() + seconds * interval '1 second' FROM unnest($1::bigint[], $2::double precision[]) AS r (lease, seconds)
			ON CONFLICT (lease) DO UPDATE SET until = greatest(deadline.until, excluded.until)
		)
		SELECT ` + hearWarnings

	selectTimeLeft = `SELECT extract(epoch FROM max(until) - now())::double precision, coalesce(bool_or(by_lessor), false) FROM (
			SELECT until, expired AS by_lessor FROM keelson.renewal WHERE lease = $1
			UNION ALL SELECT until, true FROM keelson.deadline WHERE lease = $2
		) n`

	forgetLeases = `WITH shown AS (DELETE FROM keelson.deadline WHERE lease = ANY($1))
		DELETE FROM keelson.renewal WHERE lease = ANY($1)`
)

func (c conn) Claim(ctx context.Context, term int64) (held bool, previous int64, err error) {
	var claimed int
	args := []any{c.l.core.Instance, sqllog.ClaimTerm.Seconds(), term != 0, sqllog.MaxClaim.Seconds(), term}
	err = c.QueryRow(ctx, claimLessor, args...).Scan(&claimed, &previous, nil)
	return claimed > 0, previous, err
}

func (c conn) Renew(ctx context.Context, ids, seconds []int64) (map[int64]bool, error) {
	return c.leaseIDs(ctx, renewLeases, ids, seconds)
}

// leaseIDs commits a statement and returns the ids in the first of its two columns.
func (c conn) leaseIDs(ctx context.Context, query string, args ...any) (map[int64]bool, error) {
	ids := make(map[int64]bool)
	var id int64
	return ids, commit(c.pg, func() error {
		return c.Each(ctx, query, args, []any{&id, nil}, func() error {
			ids[id] = true
			return nil
		})
	})
}

func (c conn) Expire(ctx context.Context, ids []int64) (map[int64]time.Duration, error) {
	expired, err := c.leaseIDs(ctx, expireLeases, ids, c.l.core.Instance)
	if err != nil || len(expired) == len(ids) {
		return nil, err
	}
	var holds bool
	if err := c.QueryRow(ctx, selectHolds, c.l.core.Instance).Scan(&holds); err != nil || !holds {
		return nil, errors.Join(err, ErrNotLessor)
	}
	left := make(map[int64]time.Duration)
	for _, id := range ids {
		if !expired[id] {
			left[id] = 0 // unless the query finds a renewal
		}
	}
	return left, sqllog.ReadTimesLeft(ctx, c, left, selectLeft, ids)
}

func (c conn) Forget(ctx context.Context, ids []int64) error { return c.Exec(ctx, forgetLeases, ids) }

func (c conn) SetDeadlines(ctx context.Context, ids []int64, left []time.Duration) error {
	seconds := make([]float64, len(left))
	for i, d := range left {
		seconds[i] = d.Seconds()
	}
	return commit(c.pg, func() error { return c.Exec(ctx, upsertDeadlines, ids, seconds) })
}
