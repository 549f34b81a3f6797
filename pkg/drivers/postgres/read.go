package postgres

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	// selectTail returns a page of records: at most $3 records, and no more once they
	// have $5 bytes; with $4, they stay below that.
	// It begins with seq $2, or with the first record of position $1 + 1
	// if $2 is NULL. There is at least one row, with the state of the log and, if it
	// still exists, the id of batch $1. Without the cast, the server infers a 32-bit $1.
	selectTail = `SELECT (SELECT current_setting('transaction_read_only') = 'off'), h.position, h.seq, h.epoch, h.fence, k.floor,
			(SELECT batch FROM keelson.log WHERE position = $1 AND batch IS NOT NULL),
			(SELECT ` + replicated + `), coalesce(m.seq, 0), r.seq, r.header, r.key, r.value, r.batch
		FROM ` + withMarker + ` CROSS JOIN keelson.kept k LEFT JOIN (
			SELECT p.*, sum(coalesce(octet_length(p.value), 0)) OVER (ORDER BY p.seq) - coalesce(octet_length(p.value), 0) AS before
			FROM (
				SELECT seq, header, key, value, batch FROM keelson.log
				WHERE seq >= coalesce($2, (SELECT seq FROM keelson.log WHERE position = $1::bigint + 1 AND batch IS NOT NULL))
				ORDER BY seq LIMIT $3
			) p
		) r ON r.before + CASE WHEN $4 THEN coalesce(octet_length(r.value), 0) ELSE 0 END < $5
		WHERE k.id = 1
		ORDER BY r.seq`

	// selectValues returns records in order, and no more once they have $2 bytes. Each
	// row also tells whether the log is still the same one: it has the epoch and, if it
	// still exists, the id of batch $3.
	selectValues = `SELECT r.seq, r.header, r.key, r.value, h.epoch,
			(SELECT batch FROM keelson.log WHERE position = $3 AND batch IS NOT NULL)
		FROM (
			SELECT seq, header, key, value,
				sum(coalesce(octet_length(value), 0)) OVER (ORDER BY seq) - coalesce(octet_length(value), 0) AS before
			FROM keelson.log WHERE seq = ANY($1)
		) r CROSS JOIN ` + newestHead + `
		WHERE r.before < $2
		ORDER BY r.seq`

	selectMissing = `SELECT k.floor, h.seq, (SELECT count(*) FROM keelson.log WHERE seq = ANY($1))
		FROM keelson.head h CROSS JOIN keelson.kept k WHERE h.id = 1 AND k.id = 1`

	selectComplete = `SELECT h.seq - k.deleted = (SELECT count(*) FROM keelson.log)
		FROM keelson.head h CROSS JOIN keelson.kept k WHERE h.id = 1 AND k.id = 1`

	selectCounters = `SELECT h.position, h.seq, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.floor, k.deleted, k.freed
		FROM keelson.head h CROSS JOIN keelson.kept k WHERE h.id = 1 AND k.id = 1`
	selectLoad = "SELECT seq, header, key FROM keelson.log WHERE seq > $1 ORDER BY seq LIMIT $2"

	selectCompaction = "SELECT seq, header FROM keelson.log WHERE get_byte(header, 1) = 5 ORDER BY seq DESC LIMIT 1" // 5 is eventlog.KindCompact

	// lockKept makes every Compact of any instance wait before it commits. A row lock is a write, whose commit would wait for the standby.
	lockKept = `SELECT h.position, ` + unawaited + ` FROM keelson.head h CROSS JOIN keelson.kept k
		WHERE h.id = 1 AND k.id = 1 FOR SHARE OF k`

	// selectLineage tells whether the log is still the one that was read before.
	selectLineage = `SELECT h.epoch, (SELECT batch FROM keelson.log WHERE position = $1 AND batch IS NOT NULL)
		FROM keelson.head h WHERE h.id = 1`

	// selectScan returns a page of records from seq $1 to $2: at most $3 records, and no
	// more once they have $4 bytes.
	selectScan = `SELECT seq, header, key, value FROM (
			SELECT p.*, sum(coalesce(octet_length(p.value), 0)) OVER (ORDER BY p.seq) - coalesce(octet_length(p.value), 0) AS before
			FROM (
				SELECT seq, header, key, value FROM keelson.log
				WHERE seq >= $1 AND seq <= $2 ORDER BY seq LIMIT $3
			) p
		) r WHERE before < $4 ORDER BY seq`

	// selectSize adds up the log, its TOAST table, and their indexes. It leaves out the
	// free space maps, which VACUUM makes.
	selectSize = `WITH tables AS (
			SELECT oid FROM pg_class WHERE oid = 'keelson.log'::regclass
			UNION ALL SELECT reltoastrelid FROM pg_class WHERE oid = 'keelson.log'::regclass AND reltoastrelid <> 0
		), files AS (
			SELECT oid FROM tables
			UNION ALL SELECT indexrelid FROM pg_index WHERE indrelid IN (SELECT oid FROM tables)
		)
		SELECT coalesce(sum(pg_relation_size(oid)), 0)::bigint FROM files`
)

func (c conn) Tail(ctx context.Context, t sqllog.PageQuery) (p *sqllog.Page, provisional bool, err error) {
	var from *int64
	if t.Next > 0 {
		from = &t.Next
	}
	return c.readPage(ctx, c, t, from)
}

// readPage also reports whether the page may be provisional.
func (c conn) readPage(ctx context.Context, q sqllog.Querier, t sqllog.PageQuery, from *int64) (*sqllog.Page, bool, error) {
	p, replicated, err := sqllog.ReadPage(ctx, q, selectTail, t, from, errReadOnly)
	return p, replicated || c.l.flushes, err
}

func (c conn) Fetch(ctx context.Context, f *sqllog.Fetch, lineage *sqllog.Lineage) error {
	var r eventlog.Row
	return c.Each(ctx, selectValues, []any{f.Seqs, int64(f.Limit), lineage.Position},
		[]any{&r.Seq, &r.Header, &r.Key, &r.Value, &lineage.Epoch, &lineage.Batch}, func() error { return f.Add(&r, len(r.Value)) })
}
