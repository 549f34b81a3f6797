// Package startup tells keelson status why a server on the same machine does not answer.
//
// A server keeps a note for each of its client addresses, and locks it while it runs. The note says
// what the start waits for, which socket is lost, or why the process has exited. Notes are in shared
// memory, because a full or missing disk is a common reason, and so that none survives a reboot.
// A server that cannot write its notes runs without them.
//
// A server that was given no address also announces its socket there, so that commands find it.
//
// A Run tells a server whether its own earlier runs were a crash loop.
package startup

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

const (
	// failureTime is how long a failure is reported. A supervisor's next attempt renews it.
	failureTime = time.Minute

	// retryTime is how long an attempt runs before its progress says more than the previous failure.
	retryTime = time.Second
)

// State is the content of a note. It is zero while the server answers.
type State struct {
	Waiting string    `json:"waiting,omitempty"`
	Began   time.Time `json:"began,omitzero"`
	Failure string    `json:"failure,omitempty"`
	Failed  time.Time `json:"failed,omitzero"`

	LostSocket string `json:"lost_socket,omitempty"` // one that the running server cannot create again, and why
}

// current returns the part of s that still holds: a wait, a lost socket, a failure or nothing.
func (s State) current(running bool, now time.Time) State {
	recent := s.Failure != "" && now.Sub(s.Failed).Abs() < failureTime
	switch {
	case recent && (s.Waiting == "" || running && now.Sub(s.Began) < retryTime):
		return State{Failure: s.Failure, Failed: s.Failed}
	case running:
		return State{Waiting: s.Waiting, LostSocket: s.LostSocket}
	}
	return State{}
}

// Note is the state of one server's start.
type Note struct {
	host system.Host

	mu    sync.Mutex
	state State        // mu
	named announcement // mu
	files []*os.File   // mu
}

type noteKey struct{}

// Begin returns a context whose waits go to the notes for these client URLs. It leaves the notes
// of a running server alone. The caller must call End.
func Begin(ctx context.Context, h system.Host, urls []string) (context.Context, *Note) {
	n := &Note{host: h}
	for _, url := range urls {
		if f := claim(h, url); f != nil {
			n.files = append(n.files, f)
			_ = json.NewDecoder(f).Decode(&n.state) // a new file is empty
		}
	}
	n.state = n.state.current(false, time.Now())
	n.state.Began = time.Now()
	ctx = context.WithValue(ctx, noteKey{}, n)
	Wait(ctx, "reading its settings")
	return ctx, n
}

// Wait records what the start of ctx is doing, or why it cannot continue, until the next call.
// It has no effect once the server has started.
func Wait(ctx context.Context, reason string) {
	n, ok := ctx.Value(noteKey{}).(*Note)
	if !ok {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.state.Began.IsZero() {
		n.state.Waiting = oneLine(reason)
		n.write()
	}
}

// Track returns a function that tells the newest reason of the returned context, even if ctx has no note.
func Track(ctx context.Context, h system.Host) (_ context.Context, reason func() string) {
	n, ok := ctx.Value(noteKey{}).(*Note)
	if !ok {
		ctx, n = Begin(ctx, h, nil)
	}
	return ctx, func() string {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.state.Waiting
	}
}

// SocketRecorder returns a function that sets State.LostSocket in the note of ctx, if it has one.
func SocketRecorder(ctx context.Context) func(lost string) {
	n, ok := ctx.Value(noteKey{}).(*Note)
	if !ok {
		return func(string) {}
	}
	return func(lost string) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.state.LostSocket != lost {
			n.state.LostSocket = lost
			n.write()
		}
	}
}

// Restarting undoes Started.
func (n *Note) Restarting() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state = State{Began: time.Now()}
}

// Started clears the note.
func (n *Note) Started() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state = State{}
	n.write()
}

// End leaves the error with which the server exits, or removes the note if there is none.
func (n *Note) End(failure error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if failure != nil {
		n.state = State{Failure: oneLine(failure.Error()), Failed: time.Now()}
		n.write()
	}
	removeExpired(prefix(n.host, os.Geteuid()), failureTime)
	for _, f := range n.files {
		if failure == nil {
			_ = os.Remove(f.Name())
		}
		_ = f.Close()
	}
	n.files = nil
}

func (n *Note) write() {
	data, _ := json.Marshal(struct { // it has only strings and times
		State
		announcement
	}{n.state, n.named})
	for _, f := range n.files {
		written, _ := f.WriteAt(data, 0)
		_ = f.Truncate(int64(written))
	}
}

func oneLine(reason string) string {
	return strings.NewReplacer("\n\t", " ", "\n", "; ").Replace(strings.TrimSpace(reason))
}

// Read returns why the server at a client URL does not answer, or zero if that is unknown.
func Read(h system.Host, url string) State {
	f := newest(h, url)
	if f == nil {
		return State{}
	}
	defer f.Close()
	var s State
	if json.NewDecoder(f).Decode(&s) != nil {
		return State{}
	}
	return s.current(isLocked(f), time.Now())
}
