package testaid

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
)

// CountLog returns how many log lines have text in their message or fields.
func CountLog(hook *test.Hook, text string) (n int) {
	for _, e := range hook.AllEntries() {
		if line, err := e.String(); err == nil && strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// AwaitLog waits until so many lines with the text are logged.
func AwaitLog(t *testing.T, hook *test.Hook, text string, n int) {
	t.Helper()
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if CountLog(hook, text) >= n {
			return
		}
	}
	t.Fatalf("%q is not logged %d times:\n%s", text, n, LogText(hook))
}

// LogText returns the whole log.
func LogText(hook *test.Hook) string {
	var text strings.Builder
	for _, e := range hook.AllEntries() {
		line, _ := e.String()
		text.WriteString(line)
	}
	return text.String()
}

// HasLine reports whether a logged message has text.
func HasLine(hook *test.Hook, text string) bool {
	return slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool { return strings.Contains(e.Message, text) })
}

// AwaitLine returns the first line of a log that has text.
func AwaitLine(t *testing.T, hook *test.Hook, text string) string {
	t.Helper()
	for ctx := Context(t); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, e := range hook.AllEntries() {
			if strings.Contains(e.Message, text) {
				return e.Message
			}
		}
	}
	t.Fatalf("the log does not say %q", text)
	return ""
}
