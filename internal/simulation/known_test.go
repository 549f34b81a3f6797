package simulation

import (
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// knownFailure is a fault that is not fixed yet. It ends a plan without failing the test.
type knownFailure struct {
	name  string
	rule  rule
	signs string // a regular expression for the transcript, narrow enough to hide no other fault
	plan  string // a short one that usually ends in it
}

var knownFailures []knownFailure

func findKnown(r *result) *knownFailure {
	for i, k := range knownFailures {
		if k.rule == r.Rule && regexp.MustCompile("(?s)"+k.signs).MatchString(r.transcript) {
			return &knownFailures[i]
		}
	}
	return nil
}

// TestKnownFailures fails for an entry that has been fixed, so that its return would be noticed.
func TestKnownFailures(t *testing.T) {
	tier.Gate(t)
	if tier.Racing() {
		t.Skip("needs a run without the race detector, under which a plan takes minutes")
	}
	const tries = 30 // a repeat can take another course
	for i, k := range knownFailures {
		t.Run(k.name, func(t *testing.T) {
			for range tries {
				if findKnown(run(t, parsePlan(k.plan))) == &knownFailures[i] {
					return
				}
			}
			t.Errorf("%q does not fail in this way any more: remove it from the list", k.plan)
		})
	}
}
