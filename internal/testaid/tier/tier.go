// Package tier decides when a test runs. A test names its tier in its first statement:
//
//	no mark                     whenever its package is tested
//	tier.Gate(t)                in .ci/run, but not in a plain make test
//	tier.Full(t)                in .ci/run full
//	tier.Scheduled(t, "kine")   in .ci/run kine
//
// KEELSON_TIER selects quick, gate, full, soak, or a part of a scheduled job from .ci/jobs. Each includes the
// tiers before it. The default is full, or quick with -short.
package tier

import (
	"flag"
	"os"
	"slices"
	"testing"
)

const variable = "KEELSON_TIER"

// Gate marks a test that takes seconds or starts a database server.
func Gate(t testing.TB) {
	t.Helper()
	require(t, "gate")
}

// Full marks a test that finds too few faults per minute for the gate.
func Full(t testing.TB) {
	t.Helper()
	require(t, "full")
}

// Scheduled marks a test that only one part of a scheduled job runs.
func Scheduled(t testing.TB, part string) {
	t.Helper()
	require(t, part)
}

func require(t testing.TB, tier string) {
	t.Helper()
	if !Runs(tier) {
		t.Skipf("needs %s=%s", variable, tier)
	}
}

// Runs reports whether this run includes a tier. A TestMain must parse the flags first.
func Runs(tier string) bool { return includes(selected(), tier) }

// Exhaustive reports whether tests try all their cases, or only a sample. The race detector
// gets the sample, because it makes such tests many times slower.
func Exhaustive() bool { return Runs("full") && !race }

// Racing reports whether the race detector is on.
func Racing() bool { return race }

// Cases returns all in an exhaustive run, and otherwise sample.
func Cases(all, sample int) int {
	if Exhaustive() {
		return all
	}
	return sample
}

// NoDatabase ends a test whose database server or pooler is missing. The test fails if
// KEELSON_TIER asks for it, and is skipped otherwise.
func NoDatabase(t testing.TB, reason any) {
	t.Helper()
	if os.Getenv(variable) != "" && Runs("gate") {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

func selected() string {
	if tier := os.Getenv(variable); tier != "" {
		return tier
	}
	if testing.Testing() && flag.Parsed() && testing.Short() {
		return "quick"
	}
	return "full"
}

func includes(selected, tier string) bool {
	return rank(selected) > rank(tier) || selected == tier
}

// rank puts every other name last, so that a typo runs too many tests and not too few.
func rank(tier string) int {
	ordered := []string{"quick", "gate", "full"}
	if i := slices.Index(ordered, tier); i >= 0 {
		return i
	}
	return len(ordered)
}
