// Package testaid has the helpers that tests of several packages share: waiting for a
// condition, repeatable random numbers, quiet logs, and checks of wording.
package testaid

import (
	"flag"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
)

// NewRandom returns a source whose seed, KEELSON_SEED or else one of now, is
// said if the test fails.
func NewRandom(t testing.TB) *rand.Rand {
	t.Helper()
	seed := uint64(time.Now().UnixNano())
	if env := os.Getenv("KEELSON_SEED"); env != "" {
		var err error
		if seed, err = strconv.ParseUint(env, 10, 64); err != nil {
			t.Fatalf("KEELSON_SEED=%q: it is a number", env)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("KEELSON_SEED=%d", seed)
		}
	})
	return rand.New(rand.NewPCG(seed, 0))
}

// Quiet is for TestMain: it lets what has no logger of its own say something
// only with -v, so that the failure of a test is not lost in it.
func Quiet() {
	flag.Parse()
	if !testing.Verbose() {
		logrus.SetOutput(io.Discard)
	}
}

// NoLog returns a logger that says nothing.
func NoLog() *logrus.Entry {
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	return logrus.NewEntry(logger)
}

// Eventually polls until condition holds, and fails the test if it does not within 3 minutes.
// what describes the condition. Prefer a signal where there is one.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for pause := time.Millisecond; !condition(); pause = min(pause+pause/4, 50*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %s", what)
		}
		time.Sleep(pause)
	}
}

// NoDatabase skips a test whose database server or pooler is missing. Under make test-databases, the test fails.
func NoDatabase(t testing.TB, reason any) {
	t.Helper()
	if os.Getenv("KEELSON_NEED_DATABASES") != "" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Slow leaves a test out of make test. make race and make test-databases run it.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv("KEELSON_SLOW") == "" {
		t.Skip("a slow scenario: run without -short, or with KEELSON_SLOW=1")
	}
}
