package testaid

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// aborts uses the names of top-level tests, because subtests share their parent's servers.
var aborts = struct {
	sync.Mutex
	aborted map[string]bool
	waits   map[*context.CancelFunc]string
}{aborted: map[string]bool{}, waits: map[*context.CancelFunc]string{}}

func topLevel(t testing.TB) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// Abort fails a test from any goroutine, and interrupts the waits of the test aids and their clients.
// Nothing can interrupt other waits, so the test binary panics if the test still runs two minutes later.
func Abort(t testing.TB, format string, args ...any) {
	name, reason := topLevel(t), fmt.Sprintf(format, args...)
	t.Error(reason)
	stuck := time.AfterFunc(2*time.Minute, func() { panic(name + " hangs after this failure: " + reason) })

	aborts.Lock()
	defer aborts.Unlock()
	aborts.aborted[name] = true
	t.Cleanup(func() {
		stuck.Stop()
		aborts.Lock()
		defer aborts.Unlock()
		delete(aborts.aborted, name)
	})
	for cancel, waiter := range aborts.waits {
		if waiter == name {
			(*cancel)()
		}
	}
}

// UntilAbort returns a context that Abort cancels. Unlike t.Context, it lasts through the cleanups that are registered later.
func UntilAbort(t testing.TB) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	aborts.Lock()
	defer aborts.Unlock()
	aborts.waits[&cancel] = topLevel(t)
	if aborts.aborted[topLevel(t)] {
		cancel()
	}
	t.Cleanup(func() {
		cancel()
		aborts.Lock()
		defer aborts.Unlock()
		delete(aborts.waits, &cancel)
	})
	return ctx
}
