package inspect

import (
	"strings"
	"testing"
	"time"
)

func TestTerminalEscapesAcrossWrites(t *testing.T) {
	const text, want = "é\u202e\x1b[2J\u009b\xff😀\n", `é\u202e\u001b[2J\u009b\xff😀` + "\n"
	for size := 1; size <= len(text); size++ {
		var got strings.Builder
		w := &terminal{out: &got}
		for at := 0; at < len(text); at += size {
			if _, err := w.Write([]byte(text[at:min(at+size, len(text))])); err != nil {
				t.Fatal(err)
			}
		}
		if got.String() != want {
			t.Errorf("in writes of %d bytes: %q", size, got.String())
		}
	}
}

func TestLinesSince(t *testing.T) {
	lines := []*logLine{{}, {Time: "2026-01-01T00:00:00Z"}, {Until: "2026-01-02T00:00:00Z"}, {}, {Time: "2026-01-03T00:00:00Z"}, {}}
	kept := linesSince(lines, time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC))
	if len(kept) != 3 || kept[0] != lines[3] {
		t.Errorf("kept %d lines, want the last 3", len(kept))
	}
}
