package harness

import (
	"testing"
	"time"
)

// Eventually polls until condition holds, and fails the test if it does not within 3 minutes.
// what describes the condition. Prefer a signal where there is one.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !condition(); pause = min(pause+pause/4, 50*time.Millisecond) {
		if t.Failed() { // its server may have crashed
			t.Fatalf("gave up after an earlier failure: %s", what)
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %s", what)
		}
		time.Sleep(pause)
	}
}
