// Package web serves a read-only view of a store to a browser.
//
// It keeps an index of keys and sizes in memory, and fetches values from the [Place] on
// demand. Lists of changes come from a bounded cache, and from the history where that has a hole.
// Pages are rendered on the server. JavaScript only adds keyboard shortcuts, live updates and
// incremental search, and reports the time zone.
//
// Invariant: stored data is always rendered as text. A copy of html/template escapes it,
// printable reveals control characters, and the content security policy allows only its own scripts.
package web

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

var errOutage = errors.New("the server does not answer")

// ErrNotFound means that the key, or the requested version of it, does not exist.
var ErrNotFound = errors.New("not found")

// Item identifies a key and the object in it.
type Item struct {
	Key       string
	Resource  string // as deployments.apps, or how the key begins
	Kind      string // as deployment.apps; empty if it is no object of Kubernetes
	Namespace string
	Name      string // of the object, or the key

	// Quiet items change so often that lists of changes omit them.
	Quiet bool
}

// Write is one put or deletion of a key.
type Write struct {
	Item
	Revision int64
	Size     int64 // of key and value
	Deleted  bool

	// Unseen is not 0 if the history has a gap between that revision and Revision. A deletion
	// then happened somewhere in the gap.
	Unseen int64

	Created     time.Time // when the object or key was created; zero if unknown
	StatusOnly  bool      // the write changed only the object's status
	Routine     bool      // the deletion is normal turnover, such as that of a Deployment's pod
	Terminating bool      // the object's deletion has begun

	DeletionBegan time.Time // zero unless Terminating is set

	Deferred bool // the history is long, so Place.Describe is called only when a page shows the write
}

// earliest returns the lowest revision at which the write can have happened.
func (w Write) earliest() int64 {
	if w.Deleted && w.Unseen != 0 {
		return w.Unseen + 1
	}
	return w.Revision
}

// Change is a write and what it has changed.
type Change struct {
	Write
	At   time.Time // zero if it is not known
	By   string    // empty if it is not known
	Text string

	After, Until time.Time // bounds for the time if At is zero; each is zero if unknown

	compacted bool // the object is deleted, and this version cannot be opened
}

// Object is a key with its versions.
type Object struct {
	Item
	Changes []Change // the newest first
	More    bool     // some versions are omitted
	Shown   Change   // the displayed version; for a deletion, Text is the previous one
	Text    string
	Command string // that prints it as a manifest; empty if there is none

	// The two texts to compare. Unless a second revision was requested, Text is also set.
	Against int64
	Before  string
	After   string

	// For a deleted or terminating namespace: the objects that were deleted with it, and
	// those that were deleted before its deletion began.
	Contents, DeletedEarlier []Change
}

// Node is a single server or a cluster member.
type Node struct {
	Endpoint, Name, Version string
	Leader                  bool
	Size, InUse             int64         // of its database
	Answers                 time.Duration // latency of a linearizable read
	Problems                []string
	Down                    bool // it does not answer
	Uncounted               bool // it is an address that belongs to no known member, or to one that is listed already

	Release          string    // keelson's version, if known; Version is that of the etcd API
	Quota            int64     // in bytes; not positive if there is none or it is unknown
	BackupsScheduled bool      // only meaningful if Release is set
	LastBackup       time.Time // zero if the node knows of none

	Details string // further facts, such as its role and lag
}

// Health is the judgment of all nodes together.
type Health struct {
	Well            bool
	Verdict         string
	Facts, Problems []string
	Warnings        []string // they do not affect Well

	// Rows are pairs of a topic and a text. If there are any, they also cover the backups.
	Rows [][2]string
}

// Scope selects writes in the history.
type Scope struct {
	Key       string          // empty for all keys
	Match     func(Item) bool // nil accepts all
	Deletions bool            // other writes are not needed
	After     int64           // only later revisions
}

// Place is the source of the page's data. Its methods may be called concurrently.
type Place interface {
	// Load calls fn with the stored versions, each key's in order, and returns the newest revision.
	// If the history is long, it omits most edits and status updates, and sets Deferred.
	Load(ctx context.Context, fn func(Write)) (revision int64, err error)

	// Writes calls fn with every stored write in the scope, the oldest first. All are Deferred.
	// fn must not call the Place.
	Writes(ctx context.Context, s Scope, fn func(Write)) error

	// Describe returns what the writes changed, where that is still known.
	Describe(ctx context.Context, writes []Write) ([]Change, error)

	// Object returns a key with the text of the version at revision; 0 is the newest.
	// It is compared with the version at against, unless that is 0.
	Object(ctx context.Context, key string, revision, against int64) (*Object, error)

	// Follow calls fn with each write after revision until ctx ends or it fails.
	Follow(ctx context.Context, revision int64, fn func(Change)) error

	// Nodes returns the health of the servers.
	Nodes(ctx context.Context) []Node
}

// Options configure a Page.
type Options struct {
	Name string // of the place
	Live bool   // the place is a server: Follow and Nodes are called
	Host string // host name to accept besides localhost and IP addresses

	// Origin says what the place is unless it is live, such as "a backup taken at 10:15".
	Origin string

	// Notice, unless it is nil or empty, has a warning for every page, such as that the
	// data may be stale.
	Notice *atomic.Pointer[string]

	// Health, unless it is nil or empty, is shown above the nodes.
	Health *atomic.Pointer[Health]

	// Compacted, unless it is nil, is the revision at which the place's history starts.
	Compacted *atomic.Int64
	// History, unless it is nil, supplies the page of the changes in a period.
	History History
}

// Page is the web interface of a Place.
type Page struct {
	place    Place
	opt      Options
	guard    *guard
	index    atomic.Pointer[index]
	nodes    atomic.Pointer[[]Node]
	latest   *latest
	watchErr atomic.Pointer[string] // why the watch is down; nil if it works
	outages  atomic.Int64           // how many have ended
}

// New loads place and returns its Page.
func New(ctx context.Context, place Place, opt Options) (*Page, error) {
	opt.Compacted = cmp.Or(opt.Compacted, new(atomic.Int64))
	p := &Page{place: place, opt: opt, guard: newGuard(opt.Host), latest: new(latest)}
	var first sync.WaitGroup
	defer first.Wait()
	if opt.Live && opt.History != nil { // the first page needs it
		first.Go(func() { p.latestTimeline(ctx, 1) })
	}
	if opt.Live {
		first.Go(func() { p.nodes.Store(new(place.Nodes(ctx))) })
	}
	if err := p.load(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *Page) load(ctx context.Context) error {
	x := newIndex(p.opt.Compacted)
	revision, err := p.place.Load(ctx, x.load)
	if err != nil {
		return err
	}
	x.revision = max(x.revision, revision)
	if err := x.describe(ctx, p.place); err != nil {
		return err
	}
	p.index.Store(x)
	return nil
}

const (
	retryInterval = time.Second
	probeInterval = 10 * time.Second
)

// Run follows changes until ctx is done. It reloads the data after an outage.
func (p *Page) Run(ctx context.Context) {
	if !p.opt.Live {
		return
	}
	var nodes sync.WaitGroup
	defer nodes.Wait()
	nodes.Go(func() {
		for jobs.Sleep(ctx, probeInterval) {
			p.nodes.Store(new(p.place.Nodes(ctx)))
		}
	})
	for {
		x := p.index.Load()
		err := p.place.Follow(ctx, x.revision, x.follow)
		for err != nil && ctx.Err() == nil {
			why := err.Error()
			p.watchErr.Store(&why)
			jobs.Sleep(ctx, retryInterval)
			err = p.load(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		p.watchErr.Store(nil)
		p.outages.Add(1)
	}
}
