package lineage

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/base/iolock"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// surveyTimeout limits a look at one location on behalf of another.
const surveyTimeout = 3 * time.Second

// Keeper keeps the record of a running server in its backup locations. It is safe for concurrent
// use, and a location that hangs does not hold up the other.
type Keeper struct {
	dir       string // the data directory; may be empty
	known     Record // at the start
	snapshots objstore.Store
	describe  func(data string) (_ Store, written bool)
	locations map[objstore.Store]*location
	survey    iolock.Once

	mu        sync.Mutex          // is not held during a request to a location
	current   Record              // mu
	recorded  bool                // mu; current is of this process
	saved     int64               // mu; the Seq in the data directory
	inventory inventory.Inventory // mu
	notices   []notice.Notice     // mu
}

type location struct {
	syncing iolock.Mutex
	records Records // Keeper.mu
	listed  bool    // Keeper.mu
	synced  string  // Keeper.mu; the data for which a record was last offered

	names  []string // Keeper.mu; the last listing
	unread error    // Keeper.mu; why the last attempt has not got all names and records
}

// NewKeeper returns a keeper for two locations, either of which may be nil. known is the record in the data
// directory, or that of a restore. Data without writes gets no record, so it never displaces lost data.
func NewKeeper(dir string, known Record, snapshots, continuous objstore.Store, describe func(data string) (_ Store, written bool)) *Keeper {
	k := &Keeper{dir: dir, known: known, snapshots: snapshots, describe: describe, current: known, saved: known.Seq}
	k.locations = map[objstore.Store]*location{snapshots: {}, continuous: {}}
	delete(k.locations, nil)
	k.notices = Records{known}.Notices(known.Series)
	return k
}

// Series returns the series of the data with this name. The first call records it in the location.
// A backup without a record is better than none, so only Sync reports a failure.
func (k *Keeper) Series(ctx context.Context, in objstore.Store, data string) string {
	k.mu.Lock()
	synced := k.locations[in].synced == data
	k.mu.Unlock()
	if !synced {
		_ = k.Sync(ctx, in, data)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.current.Data == data {
		return k.current.Series
	}
	return data
}

// HasRead reports whether Catalog has a listing of a location, and a record of the data with this name.
func (k *Keeper) HasRead(in objstore.Store, data string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.locations[in].listed && k.locations[in].synced == data
}

// Unread returns why Catalog may lack some of a location's content. Sync tolerates a denial, but a deletion must not.
func (k *Keeper) Unread(in objstore.Store) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.locations[in].unread
}

// Sync reads a location, and stores the record of the data with this name unless it is there.
func (k *Keeper) Sync(ctx context.Context, in objstore.Store, data string) error {
	store, written := k.describe(data)
	if !written {
		return nil
	}
	k.survey.Do(func() { k.readOthers(ctx, in) })
	l := k.locations[in]
	l.syncing.Lock()
	defer l.syncing.Unlock()
	readErr := k.read(ctx, in)
	if readErr != nil && !objstore.IsDenied(readErr) && !errors.Is(readErr, ErrDamaged) { // credentials may only allow writing
		return readErr
	}

	k.mu.Lock()
	store.Carried, store.Running = k.known, l.synced == data
	if k.recorded {
		store.Last = k.current
	}
	k.recorded = true
	saveErr := k.adopt(ctx, k.catalog().Next(store, time.Now()))
	r, stored := k.current, l.records
	var obsolete Records
	if k.snapshots == nil || k.locations[k.snapshots].synced == data { // the snapshots are known
		obsolete = k.catalog().obsolete(r)
	}
	k.mu.Unlock()

	var err error
	if !stored.has(r) {
		err = r.Put(ctx, in)
	}
	k.mu.Lock()
	l.synced = data
	if err == nil {
		l.records = Merge(stored, Records{r})
	}
	k.mu.Unlock()
	if err != nil {
		return err
	}
	for _, old := range obsolete.filter(stored.has) {
		_ = in.Delete(ctx, old.Name()) // the backups report a location that refuses this
	}
	if errors.Is(readErr, ErrDamaged) {
		return readErr
	}
	return saveErr
}

func (rs Records) has(r Record) bool {
	return slices.ContainsFunc(rs, func(o Record) bool { return o.Name() == r.Name() })
}

// readOthers lets a new location learn the lineage from the other one.
func (k *Keeper) readOthers(ctx context.Context, except objstore.Store) {
	ctx, cancel := objstore.WithTimeout(ctx, surveyTimeout, context.DeadlineExceeded)
	defer cancel()
	for in := range k.locations {
		if in != except {
			_, _ = objstore.Await(ctx, func() (any, error) { return nil, k.read(ctx, in) }) // its own Sync reports a failure
		}
	}
}

func (k *Keeper) read(ctx context.Context, in objstore.Store) (err error) {
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.locations[in].unread = err
	}()
	names, err := List(ctx, in, in == k.snapshots)
	if err != nil {
		return err
	}
	known, _ := k.Catalog()
	records, err := Read(ctx, in, names, known.Records)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.locations[in].records, k.locations[in].listed = records, true
	k.locations[in].names = names
	if in == k.snapshots {
		k.inventory = inventory.Parse(slices.Values(names))
	}
	return err
}

// List returns the names of a location's records and markers, and of its snapshots if they are wanted.
func List(ctx context.Context, in objstore.Store, snapshots bool) (names []string, err error) {
	if snapshots { // first, since a record precedes its snapshots
		if names, err = in.List(ctx, inventory.Prefix); err != nil {
			return nil, err
		}
	}
	hidden, err := in.List(ctx, inventory.HiddenPrefix)
	return append(names, hidden...), err
}

// adopt makes r the current record. The caller holds mu.
func (k *Keeper) adopt(ctx context.Context, r Record) error {
	k.current = r
	k.notices = k.catalog().Open(r)
	if k.dir == "" || k.saved == r.Seq {
		return nil
	}
	if err := r.Save(ctx, k.dir); err != nil {
		return err
	}
	k.saved = r.Seq
	return nil
}

func (k *Keeper) catalog() Catalog {
	lists := []Records{{k.known, k.current}}
	for _, l := range k.locations {
		lists = append(lists, l.records)
	}
	return NewCatalog(Merge(lists...), k.inventory, nil)
}

// Catalog returns what the locations had when they were last read, and the server's own record.
func (k *Keeper) Catalog() (Catalog, Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catalog(), k.current
}

// Notices returns those that the operator has not acknowledged.
func (k *Keeper) Notices() []notice.Notice {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.notices
}

// Acknowledge clears the notices, and stores that until ctx ends.
func (k *Keeper) Acknowledge(ctx context.Context) {
	k.change(ctx, func(r Record) (Record, bool) {
		for _, n := range k.notices {
			r.Acknowledged = append(slices.Clip(r.Acknowledged), n.Key())
		}
		return r, len(k.notices) > 0
	})
}

// Report adds the notice of a later state than the data had at revision base, unless it is known.
// again says that an earlier acknowledgment does not count.
func (k *Keeper) Report(ctx context.Context, n notice.Notice, base int64, again bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	k.change(ctx, func(r Record) (Record, bool) { return k.catalog().withNotice(r, n, base, again) })
}

// change calls edit under mu, and stores a changed record until ctx ends. The next Sync repeats a failed attempt.
func (k *Keeper) change(ctx context.Context, edit func(Record) (_ Record, changed bool)) {
	k.mu.Lock()
	r, changed := edit(k.current)
	if changed {
		r.Seq = k.catalog().NextSeq(time.Now())
		_ = k.adopt(ctx, r)
	}
	k.mu.Unlock()
	if !changed {
		return
	}
	var storing sync.WaitGroup
	for in := range k.locations {
		storing.Go(func() { _, _ = objstore.Await(ctx, func() (any, error) { return nil, r.Put(ctx, in) }) })
	}
	storing.Wait()
}
