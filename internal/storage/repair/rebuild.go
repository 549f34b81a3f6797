package repair

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/bits"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	codes "modernc.org/sqlite/lib"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// correctable is the size up to which a CRC-32 can be trusted to locate one flipped bit. Other
// damage passes for that less than once in 10,000 times.
const correctable = 32 << 10

// loss is a key with a damaged value.
type loss struct {
	revision int64
	newest   bool // no later version replaces it
}

// rebuilder writes the rows of a copy, and then the batches of the journal, to a new database.
type rebuilder struct {
	*repair
	in      *sqlite.Inspector
	batches []*eventlog.Batch
	losses  map[string]loss
	head    eventlog.Head
}

// rebuild makes a new database in the directory to. Seqs, positions and revisions stay.
func (r *repair) rebuild(ctx context.Context, from, to string) (err error) {
	b := &rebuilder{repair: r, losses: make(map[string]loss)}
	if b.in, err = sqlite.Inspect(from); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.in.Close()) }()
	if err := b.survey(ctx, filepath.Join(from, layout.Database)); err != nil {
		return err
	}
	if err := r.raise(); err != nil {
		return err
	}
	im, err := sqlite.NewImporter(sqlite.ImportOptions{Dir: to})
	if err != nil {
		return err
	}
	if err := b.write(ctx, im); err != nil {
		return errors.Join(err, im.Abort())
	}
	if err := im.Finish(b.head); err != nil {
		return err
	}
	return r.copyOtherTables(ctx, filepath.Join(from, layout.Database), filepath.Join(to, layout.Database))
}

// survey finds out what is lost. It fails if records are missing in the middle: they may
// have been anything.
func (b *rebuilder) survey(ctx context.Context, path string) error {
	floor, deleted, revision, err := b.in.Kept()
	if err != nil {
		return err
	}
	loading := eventlog.Loading{Floor: floor, Deleted: deleted, Newest: eventlog.Head{Revision: revision}}
	note := func(v version) error {
		if v.corrected {
			b.report.Corrected = append(b.report.Corrected, fmt.Sprintf("one bit of record %d", v.Seq))
		}
		if v.emptied {
			b.report.Corrected = append(b.report.Corrected, fmt.Sprintf("record %d, a login, by dropping its token, which a restart ends anyway", v.Seq))
		}
		if l, ok := b.losses[string(v.Key)]; v.damaged || ok && isEvent(&v.Record) {
			if v.damaged {
				l = loss{revision: v.Revision.Main}
			}
			l.newest = v.damaged
			b.losses[string(v.Key)] = l
		}
		return loading.Add(&v.Record)
	}
	if err := b.rows(ctx, note); err != nil {
		return err
	}
	if err := loading.Finish(loading.Newest.Seq, loading.Newest.Position); err != nil {
		return err
	}
	if err := b.readJournal(path, loading.Newest); err != nil {
		return err
	}
	if err := b.journaled(note); err != nil {
		return err
	}
	b.head, b.report.Kept = loading.Newest, max(loading.Newest.Revision, 1)
	b.report.settle(b.head.Seq)
	for _, key := range slices.Sorted(maps.Keys(b.losses)) {
		format := "the versions of key %q up to revision %d, whose value is damaged; later versions are kept"
		if b.losses[key].newest {
			format = "key %q, whose value at revision %d is damaged; the key is deleted"
			b.report.deletes = true
		}
		b.report.Dropped = append(b.report.Dropped, fmt.Sprintf(format, key, b.losses[key].revision))
	}
	return nil
}

// readJournal takes the batches that follow head, the end of the database at path.
func (b *rebuilder) readJournal(path string, head eventlog.Head) error {
	var j sqlitefile.Journal
	if file, err := os.ReadFile(filepath.Join(filepath.Dir(b.from), layout.Journal)); err == nil {
		j = sqlitefile.ParseJournal(file, head.Position)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	version, err := schemaVersion(path)
	if err != nil {
		return err
	}
	if sqlitefile.IsLazy(version) {
		b.report.Unknown = cmp.Or(b.report.Unknown, "the server ran with --lazy-sync and did not stop normally")
	}
	expected := version >= sqlitefile.JournaledVersion
	if j.Torn && b.Bump > 0 { // the operator doubts that a crash has torn it
		j.Uncertain = true
	}
	switch found := len(j.Batches)+len(j.Beyond) > 0; {
	case expected && !j.InUse:
		b.report.Unknown = cmp.Or(b.report.Unknown, "the journal is missing")
	case (expected || found) && j.Uncertain:
		b.report.Unknown = cmp.Or(b.report.Unknown, "the end of the journal cannot be read")
	case !expected && found: // large batches bypass the journal
		b.report.Unknown = cmp.Or(b.report.Unknown, "the database is older than its journal")
	}
	seq := head.Seq
	for _, batch := range append(j.Batches, j.Beyond...) {
		if batch.Base == head.Position+eventlog.Position(len(b.batches)) && batch.Check(seq) == nil {
			b.batches, seq = append(b.batches, batch), seq+int64(len(batch.Records))
			continue
		}
		if batch.Records[0].Seq <= seq {
			return fmt.Errorf("%w: the journal belongs to another database", eventlog.ErrCorrupt)
		}
		for _, r := range batch.Records {
			b.report.see(r)
		}
	}
	if last := head.Position + eventlog.Position(len(j.Batches)) + eventlog.Position(j.Lost); j.Lost > 0 && !b.report.saw(last) {
		b.report.Unknown = cmp.Or(b.report.Unknown, "the database lacks commits that the journal records")
	}
	return nil
}

// schemaVersion reads the schema version, at offset 60 of a database without a WAL.
func schemaVersion(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var version [4]byte
	_, err = f.ReadAt(version[:], 60)
	return int64(binary.BigEndian.Uint32(version[:])), err
}

// write adds all records that survive, and the new revision.
func (b *rebuilder) write(ctx context.Context, im *sqlite.Importer) error {
	var position eventlog.Position
	add := func(v version) error {
		if v.damaged { // the new revision compacts it, so only the retained history shows this
			v.Value = []byte(archive.LostValue)
		}
		if v.Position == position {
			v.id = nil
		} else if v.id == nil {
			v.id = new(eventlog.NewBatchID())
		}
		position = v.Position
		return im.Add(&v.Record, v.id)
	}
	if err := b.rows(ctx, add); err != nil {
		return err
	}
	if err := b.journaled(add); err != nil || b.report.Raised == 0 {
		return err
	}
	b.head.Position, b.head.Revision = b.head.Position+1, b.report.Raised
	var last []eventlog.Record
	for _, key := range slices.Sorted(maps.Keys(b.losses)) {
		if b.losses[key].newest {
			revision := eventlog.Revision{Main: b.head.Revision, Sub: int64(len(last))}
			last = append(last, eventlog.Record{Kind: eventlog.KindDelete, Key: []byte(key), Revision: revision, Time: time.Now().Unix()})
		}
	}
	for _, r := range append(last, eventlog.Record{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: b.head.Revision}}) {
		b.head.Seq++
		r.Seq, r.Position = b.head.Seq, b.head.Position
		if err := add(version{Record: r}); err != nil {
			return err
		}
	}
	return nil
}

func isEvent(r *eventlog.Record) bool {
	return r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete
}

// version is a record as far as it can be recovered.
type version struct {
	eventlog.Record
	id        *eventlog.BatchID // nil if it has no valid one
	corrected bool              // a flipped bit
	emptied   bool              // a login whose token is lost
	damaged   bool              // the value is lost
}

// journaled calls fn with the records that only the journal has.
func (b *rebuilder) journaled(fn func(version) error) error {
	for _, batch := range b.batches {
		for _, r := range batch.Records {
			if err := fn(version{Record: r, id: &batch.ID}); err != nil {
				return err
			}
		}
	}
	return nil
}

// rows calls fn with the records of the copy.
func (b *rebuilder) rows(ctx context.Context, fn func(version) error) error {
	for next, before := int64(1), int64(0); next > before; {
		before = next
		err := b.in.Rows(ctx, next, 1000, func(s *sqlite.Stored) error {
			v, err := recoverRow(&s.Row)
			if err != nil {
				return err
			}
			next = s.Seq + 1
			return fn(v)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// recoverRow fails if it is not known what the row was about.
func recoverRow(row *eventlog.Row) (v version, err error) {
	if id, err := row.BatchID(); err == nil {
		v.id = &id
	}
	var h eventlog.Header
	decode := func() bool {
		v.Record = eventlog.Record{Seq: row.Seq, Key: row.Key}
		h, err = eventlog.DecodeHeader(row.Header, &v.Record)
		return err == nil
	}
	if !decode() {
		if !errors.Is(err, eventlog.ErrCorrupt) || len(row.Header)+len(row.Key) > correctable || !flipUntil(row.Header, decode) && !flipUntil(row.Key, decode) {
			if v.Record, v.emptied = emptyLogin(row); v.emptied {
				err = nil
			}
			return v, err
		}
		v.corrected = true
	}
	if v.Kind != eventlog.KindPut {
		return v, nil
	}
	v.Value = row.Value
	if h.VerifyValue(v.Value) == nil {
		return v, nil
	}
	if len(v.Value) == h.ValueBytes() && len(v.Value) <= correctable {
		want := binary.BigEndian.Uint32(row.Header[len(row.Header)-8:]) // see eventlog.AppendHeader
		for at, flip := range sqlitefile.ByteErrors(len(v.Value), crc32.Checksum(v.Value, crc32.MakeTable(crc32.Castagnoli)), want) {
			if bits.OnesCount8(flip) == 1 {
				v.Value = bytes.Clone(v.Value)
				v.Value[at] ^= flip
				v.corrected = true
				return v, h.VerifyValue(v.Value)
			}
		}
	}
	v.damaged = true
	return v, nil
}

// flipUntil flips the one bit of b that makes ok true, if there is one.
func flipUntil(b []byte, ok func() bool) bool {
	for i := range 8 * len(b) {
		if b[i/8] ^= 1 << (i % 8); ok() {
			return true
		}
		b[i/8] ^= 1 << (i % 8)
	}
	return false
}

// copyOtherTables gives the new database exactly the tables that the old one has besides the
// log, such as the one with the cluster ID.
func (r *repair) copyOtherTables(ctx context.Context, from, to string) (err error) {
	uri := func(path, query string) string {
		return (&url.URL{Scheme: "file", Path: path, RawQuery: query}).String()
	}
	db, err := sql.Open("sqlite", uri(to, "mode=rw"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	db.SetMaxOpenConns(1) // ATTACH belongs to a connection
	if _, err := db.ExecContext(ctx, "ATTACH ? AS old", uri(from, "mode=ro&immutable=1")); err != nil {
		return err
	}
	const others = `WHERE type = 'table' AND name NOT IN ('log', 'kept') AND name NOT GLOB 'sqlite_*'`
	var create, names string
	if err := db.QueryRowContext(ctx, `SELECT
		(SELECT coalesce(group_concat(format('DROP TABLE main."%w";', name), ''), '') FROM main.sqlite_schema `+others+`) ||
		(SELECT coalesce(group_concat(sql || ';', ''), '') FROM old.sqlite_schema `+others+`),
		(SELECT coalesce(group_concat(name, char(10)), '') FROM old.sqlite_schema `+others+`)`,
	).Scan(&create, &names); err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, create); err != nil {
		return err
	}
	for name := range strings.FieldsFuncSeq(names, func(c rune) bool { return c == '\n' }) {
		_, err := db.ExecContext(ctx, fmt.Sprintf(`INSERT INTO main."%[1]s" SELECT * FROM old."%[1]s"`, strings.ReplaceAll(name, `"`, `""`)))
		var e interface{ Code() int }
		switch damaged := errors.As(err, &e) && (e.Code()&0xff == codes.SQLITE_CORRUPT || e.Code()&0xff == codes.SQLITE_CONSTRAINT); {
		case damaged && name == "cluster":
			r.report.Dropped = append(r.report.Dropped, "the cluster ID; the next start derives it from --initial-cluster-token again")
		case damaged:
			r.report.Dropped = append(r.report.Dropped, fmt.Sprintf("the rows of table %q, which holds no keys", name))
		case err != nil:
			return err
		}
	}
	_, err = db.ExecContext(ctx, "PRAGMA main.wal_checkpoint(TRUNCATE)")
	return err
}
