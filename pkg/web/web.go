// Package web is a page that shows what is in a store, and changes nothing.
//
// It keeps an index of keys and sizes in memory, and asks the [Place] for values when
// somebody looks at one. Pages are plain HTML that the server renders; without
// JavaScript they lack the keyboard, live changes and search as you type.
//
// Invariant: what comes from the store is text. html/template escapes it, printable
// shows its control characters, and the policy of each answer runs no script but page.js.
package web

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// ErrNotFound: there is no version of the key, or not the one that was asked for.
var ErrNotFound = errors.New("not found")

// Item is what a key stands for.
type Item struct {
	Key       string
	Resource  string // as deployments.apps, or how the key begins
	Kind      string // as deployment.apps; empty if it is no object of Kubernetes
	Namespace string
	Name      string // of the object, or the key

	// Quiet: its changes are left out of the lists, where they would hide others.
	Quiet bool
}

// Write is one of a key.
type Write struct {
	Item
	Revision int64
	Size     int64 // of key and value
	Deleted  bool
}

// Change is a write and what it has changed.
type Change struct {
	Write
	At   time.Time // zero if it is not known
	By   string    // empty if it is not known
	Text string
}

// Object is a key with its versions.
type Object struct {
	Item
	Changes []Change // the newest first
	More    bool     // there are older ones
	Shown   Change   // whose text is shown; of a deletion, that before
	Text    string
	Command string // that prints it as a manifest; empty if there is none

	// What is compared with the text if a second revision was asked for.
	Against int64
	Before  string
	After   string
}

// Node is a server, or one of a cluster.
type Node struct {
	Endpoint, Name, Version string
	Leader                  bool
	Size, InUse             int64         // of its database
	Answers                 time.Duration // what a read took that the datastore, or a quorum, confirms
	Problems                []string
	Down                    bool // it does not answer
	Uncounted               bool // it is an address that belongs to no known member, or to one that is listed already
}

// Place is what the page shows. Its methods may be called concurrently.
type Place interface {
	// Load calls fn with every version that there is, of each key the oldest first, and
	// returns the newest revision.
	Load(ctx context.Context, fn func(Write)) (revision int64, err error)

	// Describe says what writes have changed, as far as that is still known.
	Describe(ctx context.Context, writes []Write) ([]Change, error)

	// Object returns a key with the text of the version at revision; 0 is the newest.
	// It is compared with the version at against, unless that is 0.
	Object(ctx context.Context, key string, revision, against int64) (*Object, error)

	// Follow calls fn with each write after revision until ctx ends or it fails.
	Follow(ctx context.Context, revision int64, fn func(Change)) error

	// Nodes says how the servers are.
	Nodes(ctx context.Context) []Node
}

// Options are those of a page.
type Options struct {
	Name string // of the place
	Live bool   // the place is a server: Follow and Nodes are called
	Host string // that people may use beside localhost and addresses

	// Notice, unless it is nil or empty, has a warning for every page, such as that the
	// data may be stale.
	Notice *atomic.Pointer[string]
}

// Page is the page of a place.
type Page struct {
	place Place
	opt   Options
	guard *guard
	index atomic.Pointer[index]
	nodes atomic.Pointer[[]Node]
	lost  atomic.Pointer[string] // why changes do not come; nil if they do
}

// New returns a page that has read the place.
func New(ctx context.Context, place Place, opt Options) (*Page, error) {
	p := &Page{place: place, opt: opt, guard: newGuard(opt.Host)}
	if err := p.load(ctx); err != nil {
		return nil, err
	}
	if opt.Live {
		p.nodes.Store(new(place.Nodes(ctx)))
	}
	return p, nil
}

func (p *Page) load(ctx context.Context) error {
	x := newIndex()
	revision, err := p.place.Load(ctx, x.load)
	if err != nil {
		return err
	}
	if err := x.describe(ctx, p.place); err != nil {
		return err
	}
	x.revision = max(x.revision, revision)
	p.index.Store(x)
	return nil
}

const (
	retryEvery = time.Second
	askEvery   = 10 * time.Second // how the nodes are
)

// Run follows the place until ctx ends. A server that was away is read anew.
func (p *Page) Run(ctx context.Context) {
	if !p.opt.Live {
		return
	}
	var nodes sync.WaitGroup
	defer nodes.Wait()
	nodes.Go(func() {
		for wait(ctx, askEvery); ctx.Err() == nil; wait(ctx, askEvery) {
			p.nodes.Store(new(p.place.Nodes(ctx)))
		}
	})
	for {
		x := p.index.Load()
		err := p.place.Follow(ctx, x.revision, x.follow)
		for err != nil && ctx.Err() == nil {
			why := err.Error()
			p.lost.Store(&why)
			wait(ctx, retryEvery)
			err = p.load(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		p.lost.Store(nil)
	}
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
