package testaid

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TookAtMost fails the test if more than limit has passed since began. The gate must pass on a busy machine, so it only logs that.
// Prefer testing/synctest or a count of operations.
func TookAtMost(t testing.TB, what string, began time.Time, limit time.Duration) {
	t.Helper()
	report := t.Logf
	if tier.Exhaustive() {
		report = t.Errorf
	}
	if took := time.Since(began); took > limit {
		report("%s took %v, more than %v", what, took, limit)
	}
}
