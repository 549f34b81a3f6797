package cli

import (
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/pkg/config"
)

// TimeFormats describes the values of --at.
const TimeFormats = "10:15 or '2026-01-02 10:15' in local time, 2026-01-02T03:04:05Z, or how long ago, such as 10m or 1d"

// posixRule matches a TZ such as CET-1CEST with an offset or summer time. Go takes it for UTC.
var posixRule = regexp.MustCompile(`^([A-Za-z]{3,}|<[^>]+>)[-+]?(0*[1-9]|0+[A-Za-z]{3})`)

// utcSuffix matches the end of a time in UTC, as systemd and Go print it.
var utcSuffix = regexp.MustCompile(`( \+0000)? UTC$`)

// misspelled reports whether zone has the form Area/City, but is unknown. Go takes it for UTC too.
func misspelled(zone string) bool {
	zone = strings.TrimPrefix(zone, ":")
	_, err := time.LoadLocation(zone)
	return err != nil && strings.Index(zone, "/") > 0
}

// Ago parses a value of --at that is relative to the present.
func Ago(text string) (_ time.Duration, ok bool) {
	ago, err := units.ParseDuration(strings.TrimSuffix(strings.TrimSpace(text), " ago"))
	return ago, err == nil && ago >= 0
}

// ParseTime parses the value of --at. A time of day means its latest occurrence.
func ParseTime(text string, now time.Time) (time.Time, error) {
	return ParseTimeFlag("--at", text, now)
}

// ParseTimeFlag is ParseTime for the value of any flag.
func ParseTimeFlag(flag, text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if ago, ok := Ago(text); ok {
		return now.Add(-ago), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	for _, clock := range []string{"15:04:05Z07:00", "15:04Z07:00"} { // the end of a time that log prints
		if t, err := time.Parse(clock, text); err == nil {
			_, offset := t.Zone()
			return latest(t, now.In(time.FixedZone("", offset))), nil
		}
	}
	if zone := os.Getenv("TZ"); (posixRule.MatchString(zone) || misspelled(zone)) && now.Location().String() == "UTC" {
		return time.Time{}, config.Usagef("%s %q: keelson cannot use TZ=%s: write the time with its offset, as in 2026-01-02T10:15:00+01:00", flag, text, zone)
	}
	// Only UTC and the local zone are accepted by name: other abbreviations are ambiguous.
	if t, err := time.ParseInLocation(time.DateTime+" MST", text, now.Location()); err == nil && t.Location() == now.Location() {
		return t, nil
	}
	dated := strings.Replace(utcSuffix.ReplaceAllString(text, "Z"), "T", " ", 1)
	for _, clock := range []string{"15:04:05", "15:04"} {
		if t, err := time.Parse(clock, text); err == nil {
			return unambiguous(flag, text, latest(t, now), now)
		}
		if t, err := time.ParseInLocation(time.DateOnly+" "+clock, dated, now.Location()); err == nil {
			return unambiguous(flag, text, t, now)
		}
		for _, zone := range []string{"Z07:00", " Z07:00", " -0700", "-07"} {
			if t, err := time.ParseInLocation(time.DateOnly+" "+clock+zone, dated, now.Location()); err == nil {
				return t, nil
			}
		}
	}
	if t, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return t, nil
	}
	return time.Time{}, config.Usagef("%s %q: write a time such as %s", flag, text, TimeFormats)
}

// latest returns when the clocks of now's zone last showed a time of day.
func latest(clock, now time.Time) time.Time {
	t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
	if first, _ := occurrences(t); first.After(now) {
		return t.AddDate(0, 0, -1)
	}
	return t
}

// timeOfDay matches a value of --at that has no date.
var timeOfDay = regexp.MustCompile(`^\s*\d+:[\d:.]+\s*$`)

// NoteYesterday prints the moment that each of the command's time flags selects, if it is a time of
// day that has not come yet, and notes a date in the future. The cause may be a typo or another time zone.
func NoteYesterday(cmd *cobra.Command) {
	now := time.Now()
	for _, name := range []string{"at", "to-at", "since", "until"} {
		text, _ := cmd.Flags().GetString(name) // empty if the command has no such flag
		if t, err := ParseTime(text, now); err == nil && timeOfDay.MatchString(text) && t.Day() != now.Day() {
			Notef(cmd, "it is now %s, so --%s=%s means yesterday: %s", now.Format("15:04:05 MST"), name, text, t.Format(time.RFC3339))
		} else if err == nil && t.After(now) {
			Notef(cmd, "it is now %s, so --%s=%s is in the future", now.Format("2006-01-02 15:04:05 MST"), name, text)
		}
	}
}

// occurrences returns when clocks first and last show the local time t. These differ in the hour
// that repeats at the end of summer time.
func occurrences(t time.Time) (first, last time.Time) {
	_, before := t.Add(-12 * time.Hour).Zone()
	_, after := t.Add(12 * time.Hour).Zone()
	shift := time.Duration(max(before-after, 0)) * time.Second
	if earlier := t.Add(-shift); earlier.Format(time.DateTime) == t.Format(time.DateTime) {
		return earlier, t
	}
	if later := t.Add(shift); later.Format(time.DateTime) == t.Format(time.DateTime) {
		return t, later
	}
	return t, t
}

// unambiguous refuses a local time that has passed twice.
func unambiguous(flag, text string, t, now time.Time) (time.Time, error) {
	first, last := occurrences(t)
	if first.Equal(last) || last.After(now) {
		return first, nil
	}
	return time.Time{}, config.Usagef("%s %q: that time occurred twice, because the clocks went back: write %s or %s",
		flag, text, first.Format(time.RFC3339), last.Format(time.RFC3339))
}
