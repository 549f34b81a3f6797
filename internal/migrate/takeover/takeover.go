// Package takeover moves the data at a kine endpoint to keelson, in place, and back.
//
// # The fence
//
// Invariant: kine cannot use its table while keelson has newer data. keelson first fences the
// table by renaming its column "name". The ALTER TABLE waits for kine's open transactions,
// and every later read or write of any kine fails. So the fenced table has every write that
// kine has acknowledged. A Kamaji tenant on MySQL may not rename, lock or drop a table, or
// create a trigger, but it may do this.
//
// # States
//
// Each step is atomic, and the next start or export continues from any state:
//
//	          fence              import
//	kine's  ─────────▶  pending ─────────▶  keelson's
//	 data   ◀─────────          ◀─────────    data
//	         unfence              export
//
// If the table is not fenced and keelson has data that it does not supersede, both may have
// acknowledged writes. Only the operator can choose, so keelson refuses to start, and
// Watch stops one that runs.
//
// shared.go and file.go say how "pending" is recorded in a database server and on disk. decide.go
// names the situations that they can find, and advice.go explains those that need the operator.
//
// # Limits
//
//   - A running kine cannot be detected if its SQLite URL changes locking (nolock=1, vfs=unix-dotfile). After a
//     takeover as root, only the data gets the owner of state.db. Each takeover overwrites state.db.before-keelson.
//   - While a dump holds a lock on kine's table, each attempt stalls kine for up to 5 s. A pooler needs more
//     connections than the replicas that start at once.
//   - Only leases with keys survive. An export restarts their TTLs, and gives new revisions to all but the first key of
//     a transaction. A later takeover keeps the users and roles of keelson's old data, unless that was removed.
//   - --listen-address is not percent-decoded, unlike in kine 0.18.
//   - With --trusted-ca-file, metrics over TLS need a client certificate, unlike in kine.
package takeover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// ErrRefused: the state of the data needs a decision by the operator. Retrying does not help.
var ErrRefused = errors.New("refused")

// noDatabaseError: the server does not have the endpoint's database.
type noDatabaseError struct {
	error
	sql *dialect
}

func refusef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

const (
	retryPause = time.Second
	retryLimit = 5 * time.Minute // kine waits this long for its database
)

// Endpoint is the value of kine's --endpoint. It is used by one goroutine.
type Endpoint interface {
	// Take makes keelson's data the current data, and returns the values of --datastore and
	// --data-dir that serve it. After an error it may be called again. Unless restore is nil, Take tries it
	// where neither kine nor keelson has ever had data.
	Take(ctx context.Context, log *logrus.Entry, restore Restore) (datastore, dir string, err error)

	// Confirm fails if the data was handed back since Take. A server calls it after it has
	// opened the data: from then on, HandBack sees that the data is in use.
	Confirm(ctx context.Context) error

	// HandBack makes kine's table the current data, and returns a line for the user. After
	// an error or a crash it may be called again.
	HandBack(ctx context.Context, log *logrus.Entry, opt Export) (string, error)

	// AddRemains adds the data that takeovers and exports have set aside, if it may have purged values. It changes nothing.
	AddRemains(ctx context.Context, left copies.Left, purges purge.List)

	// unfenced reports whether kine can use its table. It changes nothing.
	unfenced(ctx context.Context) (bool, error)

	// Close releases the endpoint, after the server has stopped.
	Close() error
}

// Export are the options of HandBack.
type Export struct {
	// Source is the data to write. If it is nil, that is keelson's data at the endpoint.
	Source snapshot.Source

	DryRun      bool // make the checks, and change nothing
	Force       bool // replace data that the source may not contain
	WithoutAuth bool // leave out users and roles, which kine does not have
}

var errPermanent = errors.New("permanent")

// Permanent marks an error that Retry returns at once. It returns nil if err is nil.
func Permanent(err error) error { return advice.Tag(err, errPermanent) }

// Retry calls fn, which calls Take or Confirm, until it succeeds: the database may be starting,
// an old kine exiting, or another replica importing.
func Retry(ctx context.Context, log *logrus.Entry, fn func() error) error {
	var failingSince time.Time
	var logged string
	for {
		err := fn()
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errPermanent), errors.Is(err, ErrRefused), errors.Is(err, snapshot.ErrInvalid), time.Since(failingSince) > retryLimit:
			return err
		case err.Error() != logged:
			logged = err.Error()
			startup.Wait(ctx, logged)
			log.WithError(err).Warnf("cannot use the endpoint yet; retrying for up to %v", retryLimit)
		}
		jobs.Sleep(ctx, retryPause)
	}
}

// afterStep is called after each change of state. Tests crash there.
var afterStep = func() {}

// step reports a change of state unless it has failed.
func step(err error) error {
	if err == nil {
		afterStep()
	}
	return err
}

// importer reads kine's table into keelson's data.
type importer struct {
	table    *table
	endpoint string // in the notation of kine.OpenURL
	options  kine.Options
	log      *logrus.Entry
}

// run fences the table and imports it into an import that has begun, and always ends that.
// Whatever can be checked is checked before the fence, so that kine survives a refusal.
// previous is the state of keelson's data that kine's table supersedes, if there is any.
func (i importer) run(ctx context.Context, to datalog.Import, previous mvcc.State) (err error) {
	target := &begun{to}
	defer func() {
		if target.unused != nil {
			err = errors.Join(err, to.Abort())
		}
	}()
	if err := i.fence(ctx); err != nil {
		return err
	}
	began := time.Now()
	i.options.TakenOver = true
	src, err := kine.OpenURL(ctx, i.endpoint, i.options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	data := imported{src, previous}
	copied, err := snapshot.Copy(ctx, datalog.NewSink(target, datalog.Options{}), data, nil)
	if err := step(err); err != nil {
		return advice.Hint(fmt.Errorf("import kine's table: %w", err), "; to return to kine instead, run keelson export --to=kine:ENDPOINT")
	}
	if copied.Records > 0 {
		i.log.WithFields(logrus.Fields{"revision": data.State().Revision, "records": copied.Records, "took": time.Since(began).Round(time.Millisecond).String()}).
			Info("imported kine's table")
	}
	if previous.Auth.Enabled() {
		i.log.Warn("authentication is on, with the users and roles that keelson had before the export to kine")
	}
	return nil
}

func (i importer) fence(ctx context.Context) error {
	state, err := i.table.state(ctx)
	if err != nil {
		return err
	}
	if state == open {
		if err := i.check(ctx); err != nil {
			return err
		}
		if err := i.table.fence(ctx); err != nil {
			return err
		}
		// kine does not release the connection on which it fails to prepare its poll.
		i.log.Warn("taking over from kine: any kine that still runs on this data fails from now on. " +
			"Stop it now: it leaks database connections, up to its --datastore-max-open-connections")
	}
	return i.table.seed(ctx)
}

// check fails if the open table cannot be imported.
func (i importer) check(ctx context.Context) error {
	if empty, err := i.table.empty(ctx); err != nil || empty {
		return err
	}
	_, err := stateOf(kine.OpenURL(ctx, i.endpoint, i.options))
	return err
}

// stateOf returns the state of a source that was just opened, and closes it.
func stateOf(src snapshot.Source, err error) (mvcc.State, error) {
	if err != nil {
		return mvcc.State{}, err
	}
	state := src.State()
	return state, src.Close()
}

// begun is a datalog.Target whose import has begun already.
type begun struct{ unused datalog.Import }

func (*begun) Check(context.Context) error { return nil }

func (b *begun) Begin(context.Context) (datalog.Import, error) {
	im := b.unused
	b.unused = nil
	return im, nil
}

// imported is kine's table with the revisions and users that keelson's data gets.
type imported struct {
	snapshot.Source
	previous mvcc.State // see importer.run
}

func (i imported) State() mvcc.State {
	state := i.Source.State()
	state.Auth = i.previous.Auth // kine has none, and a killed export must not turn authentication off
	// An export compacts above keelson's revision, so this table has another history. keelson's
	// watchers resume at the next revision, and must list again.
	if i.previous.Revision > 0 && state.Compacted <= i.previous.Revision {
		state.Compacted = i.previous.Revision + 2
		state.Revision = max(state.Revision, state.Compacted)
	}
	if state.Records == 0 { // each import must append to the log
		state.Compacted = max(state.Compacted, 1)
	}
	return state
}
