package cli

import (
	"testing"
	"time"
)

// TestPOSIXTimeZone: a local time must not be read as UTC because Go has ignored TZ.
func TestPOSIXTimeZone(t *testing.T) {
	now := time.Now().UTC()
	_ = time.Local.String() // Go reads TZ once: let that be before the test changes it
	for zone, refused := range map[string]bool{"CET-1CEST,M3.5.0,M10.5.0/3": true, "GMT0BST,M3.5.0/1,M10.5.0": true, "<+03>-3": true, "UTC0": false, "": false} {
		t.Setenv("TZ", zone)
		if _, err := ParseTime("10:15", now); (err != nil) != refused {
			t.Errorf("TZ=%s: %v", zone, err)
		}
		for _, text := range []string{"2026-01-02T10:15:00+01:00", "10m"} {
			if _, err := ParseTime(text, now); err != nil {
				t.Errorf("TZ=%s: %v", zone, err)
			}
		}
	}
}
