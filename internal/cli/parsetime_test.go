package cli

import (
	"errors"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/config"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("EET", 2*60*60))
	for text, want := range map[string]string{
		"10:15":                      "2026-03-01T08:15:00Z",
		"9:05:30":                    "2026-03-01T07:05:30Z",
		"23:50":                      "2026-02-28T21:50:00Z",
		"2026-02-25 10:15":           "2026-02-25T08:15:00Z",
		"2026-02-25T10:15:07":        "2026-02-25T08:15:07Z",
		"2026-02-25T10:15:07.5Z":     "2026-02-25T10:15:07Z",
		"2026-02-25T10:15:07-01:00":  "2026-02-25T11:15:07Z",
		"2026-02-25 10:15:07 +0100":  "2026-02-25T09:15:07Z",
		"2026-02-25 10:15:07.5+01":   "2026-02-25T09:15:07Z",
		"2026-02-25 10:15 +0000 UTC": "2026-02-25T10:15:00Z",
		"2026-02-25 10:15:07 UTC":    "2026-02-25T10:15:07Z",
		"2026-02-25":                 "2026-02-24T22:00:00Z",
		"09:59:30Z":                  "2026-03-01T09:59:30Z",
		"23:30-11:00":                "2026-02-28T10:30:00Z",
		"10:15:02+01:00":             "2026-03-01T09:15:02Z",
		"2026-02-25 10:15:07 EET":    "2026-02-25T08:15:07Z",
		"1d":                         "2026-02-28T10:00:00Z",
		"10m ago":                    "2026-03-01T09:50:00Z",
	} {
		if got, err := ParseTime(text, now); err != nil || got.UTC().Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"25:00", "-1h", "48211", "2026-02-30 10:15", "noon", "2026-02-25 10:15:07 IST"} {
		if got, err := ParseTime(text, now); !errors.Is(err, config.ErrUsage) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
