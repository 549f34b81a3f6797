package check

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Row is a row of a log as it is stored, whether it is right or wrong.
type Row struct {
	eventlog.Row
	Position *int64 // the column; nil if there is none
	Revision int64  // the column
}

// Source provides the rows of a log.
type Source interface {
	// Rows calls fn with up to limit rows, in order, beginning with seq from. It may fail
	// after some of them. fn does not keep the row.
	Rows(ctx context.Context, from int64, limit int, fn func(*Row)) error

	// Damage reports whether an error of Rows means that stored data cannot be read.
	// There may then be more rows after it.
	Damage(err error) bool
}

// Counters are stored separately from the rows.
type Counters struct {
	Floor, Deleted int64
	Revision       int64 // newest main revision, or an older one; 0 if none
}

// Rows summarizes the rows that Check has seen.
type Rows struct {
	Count  int64
	Bytes  int64 // of headers, keys and values
	Unread int   // ranges that could not be read

	Seq        int64             // of the newest record
	Position   eventlog.Position // of the newest record
	Revision   int64             // the newest revision of a put or delete
	Batch      []byte            // the stored id of the newest batch, or nil
	Compaction int64             // seq of the newest compaction
}

// Unknown stands for the seq of the newest row if that cannot be read. No log has that
// many records.
const Unknown = 1 << 53

// pageRows are read at a time.
const pageRows = 1000

// Check finds damage in the rows of src up to seq newest. The error says why it could not
// go on.
func (c *Checker) Check(ctx context.Context, src Source, newest int64, k Counters) (Rows, error) {
	rs := newRecords(c, k)
	if newest != Unknown {
		rs.of = newest - k.Deleted
	}
	if err := scan(ctx, src, newest, rs.add, rs.skip); err != nil {
		return Rows{}, err
	}
	if newest == Unknown {
		newest = rs.newest.Seq
	}
	rs.finish(newest)
	return Rows{
		Count: rs.n, Bytes: rs.bytes, Unread: rs.unread,
		Seq: rs.newest.Seq, Position: rs.newest.Position, Revision: rs.last.Main, Batch: rs.batchID, Compaction: rs.compaction,
	}, nil
}

// scan calls fn with every readable row up to seq newest, and unread with the unreadable
// ranges.
func scan(ctx context.Context, src Source, newest int64, fn func(*Row), unread func(from, to int64)) error {
	for next := int64(1); next <= newest; {
		before := next
		err := src.Rows(ctx, next, pageRows, func(r *Row) {
			if r.Seq >= next && r.Seq <= newest { // else the rows are in a wrong order, which is reported elsewhere
				next = r.Seq + 1
				fn(r)
			}
		})
		switch {
		case err == nil && next == before:
			return nil
		case err == nil || src.Damage(err) && next > before:
			continue
		case !src.Damage(err):
			return err
		}
		if next, err = skip(ctx, src, before, newest); err != nil {
			return err
		}
		unread(before, next-1)
	}
	return nil
}

// skip returns the first seq after from at which a row can be read, or newest+1 if there
// is none. At from no row can be read.
func skip(ctx context.Context, src Source, from, newest int64) (int64, error) {
	readable := func(at int64) (bool, error) {
		err := src.Rows(ctx, at, 1, func(*Row) {})
		if err != nil && !src.Damage(err) {
			return false, err
		}
		return err == nil, nil
	}
	broken, step := from, int64(1)
	for {
		at := from + step
		if at > newest {
			return newest + 1, nil
		}
		ok, err := readable(at)
		if err != nil {
			return 0, err
		}
		if ok {
			break
		}
		broken, step = at, 2*step
	}
	for good := from + step; ; {
		if good-broken <= 1 {
			return good, nil
		}
		middle := broken + (good-broken)/2
		ok, err := readable(middle)
		if err != nil {
			return 0, err
		}
		if ok {
			good = middle
		} else {
			broken = middle
		}
	}
}
