package launch

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// grace is how long a test may continue after a crash.
const grace = time.Minute

// FailTest returns a function for Watch that fails t, unless its cleanup has begun. Another goroutine
// cannot stop a test, so the function panics if the test keeps waiting for the dead server.
func FailTest(t testing.TB) func(error) {
	ctx := t.Context()
	var reporting sync.RWMutex
	t.Cleanup(func() { // a finished test must not be failed
		reporting.Lock()
		defer reporting.Unlock()
	})
	return func(crash error) {
		reporting.RLock()
		defer reporting.RUnlock()
		if ctx.Err() != nil {
			return
		}
		t.Error(crash)
		select {
		case <-ctx.Done():
		case <-time.After(grace):
			panic(fmt.Sprintf("%s is still running %v after %v", t.Name(), grace, crash))
		}
	}
}
