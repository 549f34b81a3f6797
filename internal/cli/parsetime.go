package cli

import (
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/units"
	"github.com/keelson-io/keelson/pkg/config"
)

// TimeFormats describes the values of --at.
const TimeFormats = "10:15 or '2026-01-02 10:15' in local time, 2026-01-02T03:04:05Z, or how long ago, such as 10m or 1d"

// posixRule matches a TZ such as CET-1CEST with an offset or summer time. Go takes it for UTC.
var posixRule = regexp.MustCompile(`^([A-Za-z]{3,}|<[^>]+>)[-+]?(0*[1-9]|0+[A-Za-z]{3})`)

// ParseTime parses the value of --at. A time of day means its latest occurrence.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if ago, err := units.ParseDuration(strings.TrimSuffix(text, " ago")); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	if zone := os.Getenv("TZ"); posixRule.MatchString(zone) && now.Location().String() == "UTC" {
		return time.Time{}, config.Usagef("--at %q: keelson cannot use the rule in TZ=%s: write the time with its offset, as in 2026-01-02T10:15:00+01:00", text, zone)
	}
	dated := strings.Replace(text, "T", " ", 1)
	for _, clock := range []string{"15:04:05", "15:04"} {
		if t, err := time.Parse(clock, text); err == nil {
			day := now.Day()
			if time.Date(now.Year(), now.Month(), day, t.Hour(), t.Minute(), t.Second(), 0, now.Location()).After(now) {
				day--
			}
			return time.Date(now.Year(), now.Month(), day, t.Hour(), t.Minute(), t.Second(), 0, now.Location()), nil
		}
		for _, zone := range []string{"", "Z07:00", " Z07:00", " -0700"} {
			if t, err := time.ParseInLocation(time.DateOnly+" "+clock+zone, dated, now.Location()); err == nil {
				return t, nil
			}
		}
	}
	if t, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return t, nil
	}
	return time.Time{}, config.Usagef("--at %q: write a time such as %s", text, TimeFormats)
}
