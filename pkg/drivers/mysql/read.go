package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Statements on the log name their index: with the statistics of a small table, the optimizer
// would read all of it.
const (
	// pageOf returns the seqs of as many records as fit into a number of bytes. Sizes
	// have their own column, so no unwanted value is read.
	pageOf = "(SELECT seq, bytes, SUM(bytes) OVER (ORDER BY seq) - bytes AS preceding" +
		" FROM (SELECT seq, bytes FROM keelson_log FORCE INDEX (PRIMARY) WHERE %s) p)"

	selectFirst = "SELECT seq FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins = ?"

	selectCounters = "SELECT h.position, h.newest, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.floor, k.deleted, k.freed" +
		" FROM keelson_log h CROSS JOIN keelson_kept k WHERE h.seq = 0 AND k.id = 1"
	selectLoad = "SELECT seq, header, `key` FROM keelson_log FORCE INDEX (PRIMARY) WHERE seq > ? ORDER BY seq LIMIT ?"

	selectCompaction = "SELECT seq, header FROM keelson_log FORCE INDEX (PRIMARY)" +
		" WHERE seq > 0 AND ASCII(SUBSTRING(header, 2, 1)) = 5 ORDER BY seq DESC LIMIT 1" // 5 is eventlog.KindCompact

	// holdKept makes every Compact of any instance wait before it deletes.
	holdKept = "SELECT id FROM keelson_kept WHERE id = 1 FOR UPDATE"

	// selectLineage tells whether the log is still the one that was read before.
	selectLineage = "SELECT epoch, (SELECT batch FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins = ?) FROM keelson_log WHERE seq = 0"

	selectSize = "SELECT COALESCE(DATA_LENGTH + INDEX_LENGTH + DATA_FREE, 0) FROM information_schema.TABLES" +
		" WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'keelson_log'"
)

var (
	// selectTail returns at least one row, with the state of the log and, if it still
	// exists, the id of the batch before. The rows are not sorted: for that the server
	// would write them, with their values, into a file first.
	selectTail = "SELECT " + writable + ", h.position, h.newest, h.epoch, h.fence, k.floor," +
		" (SELECT batch FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins = ?), @@GLOBAL.log_bin = 0, 0," +
		" r.seq, r.header, r.`key`, r.value, r.batch" +
		" FROM keelson_log h JOIN keelson_kept k ON k.id = 1" +
		" LEFT JOIN " + fmt.Sprintf(pageOf, "seq >= ? ORDER BY seq LIMIT ?") + " q ON q.preceding + IF(?, q.bytes, 0) < ?" +
		" LEFT JOIN keelson_log r FORCE INDEX (PRIMARY) ON r.seq = q.seq WHERE h.seq = 0"

	// selectValues returns records in order. Each row also tells whether the log is still
	// the same one: it has the epoch and, if it still exists, the id of a batch.
	selectValues = "SELECT r.seq, r.header, r.`key`, r.value, (SELECT epoch FROM keelson_log WHERE seq = 0), (SELECT batch FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins = ?)" +
		" FROM " + fmt.Sprintf(pageOf, "seq > 0 AND seq IN (%s)") + " q STRAIGHT_JOIN keelson_log r FORCE INDEX (PRIMARY) ON r.seq = q.seq WHERE q.preceding < ? ORDER BY q.seq"

	selectMissing = "SELECT k.floor, h.newest, (SELECT COUNT(*) FROM keelson_log WHERE seq = ?)" +
		" FROM keelson_log h CROSS JOIN keelson_kept k WHERE h.seq = 0 AND k.id = 1"

	// selectScan returns a page of records between two seqs.
	selectScan = "SELECT r.seq, r.header, r.`key`, r.value FROM " + fmt.Sprintf(pageOf, "seq >= ? AND seq <= ? ORDER BY seq LIMIT ?") +
		" q STRAIGHT_JOIN keelson_log r FORCE INDEX (PRIMARY) ON r.seq = q.seq WHERE q.preceding < ? ORDER BY q.seq"
)

func (c conn) Tail(ctx context.Context, t sqllog.PageQuery) (p *sqllog.Page, provisional bool, err error) {
	return c.tail(ctx, t, selectTail)
}

// tail runs a query that ends with selectTail.
func (c conn) tail(ctx context.Context, t sqllog.PageQuery, query string) (p *sqllog.Page, provisional bool, err error) {
	from, err := c.first(ctx, t.Tail)
	if err != nil {
		return nil, false, err
	}
	p, noBinlog, err := sqllog.ReadPage(ctx, c, query, t, from, errReadOnly)
	slices.SortFunc(p.Rows, func(a, b eventlog.Row) int { return cmp.Compare(a.Seq, b.Seq) })
	if len(p.Rows) > 0 && p.Rows[0].Seq != from { // the first record is deleted, so the batch is not whole
		p.Rows = nil
	}
	return p, c.showsEarly(noBinlog), err
}

// first returns the seq of the first record of t's next page. If there is none, it
// returns a seq that no record has.
func (c conn) first(ctx context.Context, t *sqllog.Tail) (seq int64, err error) {
	switch {
	case t.Next > 0:
		return t.Next, nil
	case t.After == t.Past.Given.Position:
		return t.Past.Given.Seq + 1, nil
	}
	err = c.QueryRow(ctx, selectFirst, int64(t.After)+1).Scan(&seq)
	if errors.Is(err, sql.ErrNoRows) {
		return math.MaxInt64, nil
	}
	return seq, err
}

func (c conn) Fetch(ctx context.Context, f *sqllog.Fetch, lineage *sqllog.Lineage) error {
	var r eventlog.Row
	return c.Each(ctx, fmt.Sprintf(selectValues, numbers(f.Seqs)), []any{lineage.Position, int64(f.Limit)},
		[]any{&r.Seq, &r.Header, &r.Key, &r.Value, &lineage.Epoch, &lineage.Batch}, func() error { return f.Add(&r, sqllog.RowOverhead+int(r.Bytes())) })
}
