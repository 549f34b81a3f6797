// Package waiting tells the user of a command why it makes no progress. Code that may
// block on a server, a database, a disk or a lock declares what it waits for. If the wait
// lasts longer than Patience, a line on stderr says so, and is repeated until it ends.
package waiting

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// Patience is how long a wait stays unreported.
	Patience = 4 * time.Second

	repeatEvery = 30 * time.Second
)

// Reporter prints the waits of one command. A nil Reporter prints nothing.
type Reporter struct {
	w io.Writer

	mu      sync.Mutex
	printed map[string]time.Time // mu; concurrent waits for the same thing share a line
}

// NewReporter returns a Reporter that writes to w.
func NewReporter(w io.Writer) *Reporter {
	return &Reporter{w: w, printed: make(map[string]time.Time)}
}

type reporterKey struct{}

// With returns a context whose waits go to r.
func With(ctx context.Context, r *Reporter) context.Context {
	return context.WithValue(ctx, reporterKey{}, r)
}

// For begins a wait with the Reporter of ctx, if it has one. what completes the sentence
// "waiting for". The caller must call End.
func For(ctx context.Context, what string) *Wait { return Since(ctx, time.Now(), what) }

// Since is For for a wait that began earlier, such as a series of retries.
func Since(ctx context.Context, began time.Time, what string) *Wait {
	r, _ := ctx.Value(reporterKey{}).(*Reporter)
	return r.begin(began, what)
}

// For begins a wait. The caller must call End.
func (r *Reporter) For(what string) *Wait { return r.begin(time.Now(), what) }

func (r *Reporter) begin(began time.Time, what string) *Wait {
	if r == nil {
		return nil
	}
	w := &Wait{reporter: r, what: what, since: began}
	r.mu.Lock()
	defer r.mu.Unlock()
	w.timer = time.AfterFunc(Patience-time.Since(began), w.report)
	return w
}

// Wait is one wait. Its methods may be called concurrently, and on nil.
type Wait struct {
	reporter *Reporter
	what     string
	since    time.Time   // reporter.mu; the last progress
	timer    *time.Timer // reporter.mu; nil after End
}

// Progress restarts the wait's clock.
func (w *Wait) Progress() {
	if w == nil {
		return
	}
	w.reporter.mu.Lock()
	defer w.reporter.mu.Unlock()
	w.since = time.Now()
}

// End ends the wait. Nothing is printed for it afterwards. It may be called repeatedly.
func (w *Wait) End() {
	if w == nil {
		return
	}
	w.reporter.mu.Lock()
	defer w.reporter.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

func (w *Wait) report() {
	r := w.reporter
	r.mu.Lock()
	defer r.mu.Unlock()
	if w.timer == nil {
		return
	}
	waited := time.Since(w.since)
	if waited < Patience {
		w.timer.Reset(Patience - waited)
		return
	}
	if last, ok := r.printed[w.what]; !ok || time.Since(last) >= repeatEvery {
		r.printed[w.what] = time.Now()
		fmt.Fprintf(r.w, "keelson: waiting for %s (%v so far)\n", w.what, waited.Round(time.Second))
	}
	w.timer.Reset(Patience)
}
