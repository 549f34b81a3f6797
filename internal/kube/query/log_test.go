package query

import (
	"testing"
	"time"
)

func TestLinesSince(t *testing.T) {
	lines := []*LogLine{{}, {Time: "2026-01-01T00:00:00Z"}, {Until: "2026-01-02T00:00:00Z"}, {}, {Time: "2026-01-03T00:00:00Z"}, {}}
	kept := LinesSince(lines, time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC))
	if len(kept) != 3 || kept[0] != lines[3] {
		t.Errorf("kept %d lines, want the last 3", len(kept))
	}
}
