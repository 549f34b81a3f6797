// Package testaid has the helpers that tests of several packages share: waiting for a
// condition, repeatable random numbers, quiet logs, and checks of wording.
package testaid

import (
	"bytes"
	"context"
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
)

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
	ctx, cancel := context.WithTimeout(UntilAbort(t), 3*time.Minute)
	defer cancel()
	for pause := time.Millisecond; !condition(); pause = min(pause+pause/4, 50*time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("gave up waiting: %s", what)
		}
		time.Sleep(pause)
	}
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ShortDir returns a temporary directory whose path is short enough for a unix socket.
func ShortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kc")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Context returns a context that expires only if something hangs or the test is aborted. Unlike t.Context,
// it also works during cleanup.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(UntilAbort(t), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// FileOfSize returns the path of a new temporary file.
func FileOfSize(t *testing.T, size int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, bytes.Repeat([]byte("keelson\n"), size/8), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// CountingReader counts the calls of ReadAt.
type CountingReader struct {
	io.ReaderAt
	Reads int
}

// ReadAt implements io.ReaderAt.
func (r *CountingReader) ReadAt(b []byte, at int64) (int, error) {
	r.Reads++
	return r.ReaderAt.ReadAt(b, at)
}
