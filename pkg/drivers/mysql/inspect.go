package mysql

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	selectStored = "SELECT seq, position, revision, header, `key`, batch, value FROM keelson_log WHERE seq >= ? ORDER BY seq LIMIT ?"
	selectNewest = "SELECT COALESCE(MAX(seq), 0) FROM keelson_log"
)

// Inspector shows the rows of a database, whether they are right or wrong, to code that
// looks for damage. It sees one state of the data, while instances may run. It changes
// nothing, so a user who may only SELECT is enough, and so is a replica. It is used by
// one goroutine.
type Inspector struct {
	log  *Log // not open; has only what reading needs
	conn conn
}

var _ sharedlog.Inspector = (*Inspector)(nil)

// Inspect opens an Inspector. The errors are ErrURL, ErrNewer, ErrNoData, or the
// database's.
func Inspect(ctx context.Context, url string) (*Inspector, error) {
	set, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	l := newLog(set, Options{})
	l.connector.replicas, l.connector.create = true, false
	in := &Inspector{log: l}
	if err := in.begin(ctx); err != nil {
		if isCode(err, codeNoDatabase) {
			err = ErrNoData
		}
		return nil, errors.Join(fmt.Errorf("inspect %s: %w", set, err), in.Close())
	}
	return in, nil
}

func (in *Inspector) begin(ctx context.Context) (err error) {
	if in.conn, err = in.log.beginSnapshot(ctx); err != nil {
		return err
	}
	made, err := version(ctx, in.conn.my)
	if err == nil && made == 0 {
		err = ErrNoData
	}
	return err
}

// Newest implements sharedlog.Inspector.
func (in *Inspector) Newest(ctx context.Context) (newest int64, err error) {
	err = in.conn.QueryRow(ctx, selectNewest).Scan(&newest)
	return newest, err
}

// Counters implements sharedlog.Inspector.
func (in *Inspector) Counters(ctx context.Context) (sharedlog.Counters, error) {
	return in.log.core.Counters(ctx, in.conn)
}

// Rows implements check.Source. Row 0 is the head, not a record.
func (in *Inspector) Rows(ctx context.Context, from int64, limit int, fn func(*check.Row)) error {
	var r check.Row
	var position int64
	return in.conn.Each(ctx, selectStored, []any{max(from, 1), limit}, []any{&r.Seq, &position, &r.Revision, &r.Header, &r.Key, &r.Batch, &r.Value}, func() error {
		r.Position = &position
		fn(&r)
		return nil
	})
}

// Damage implements check.Source.
func (in *Inspector) Damage(err error) bool { return isDamage(err) }

// Load implements sharedlog.Snapshot.
func (in *Inspector) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	return in.log.core.LoadFrom(ctx, in.conn, fn)
}

// Scan implements sharedlog.Snapshot.
func (in *Inspector) Scan(through int64) eventlog.Scan {
	return in.log.core.ScanFrom(in.conn, through)
}

// InUse implements sharedlog.Snapshot.
func (in *Inspector) InUse(ctx context.Context) bool {
	var readers int
	err := in.conn.QueryRow(ctx, selectReaders, readerSeconds, readerSeconds).Scan(&readers)
	return err != nil || readers > 0
}

// Close ends the transaction.
func (in *Inspector) Close() error {
	if in.conn.my != nil {
		in.conn.close()
	}
	return in.log.Close()
}
