package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/config"
)

// TimeFormats describes the values of --at.
const TimeFormats = "10:15 or '2026-01-02 10:15' in local time, 2026-01-02T03:04:05Z, or how long ago, such as 10m or 1d"

// posixRule matches a TZ such as CET-1CEST with an offset or summer time. Go takes it for UTC.
var posixRule = regexp.MustCompile(`^([A-Za-z]{3,}|<[^>]+>)[-+]?(0*[1-9]|0+[A-Za-z]{3})`)

var (
	// ageSuffix matches what systemctl status and undo print after a time.
	ageSuffix = regexp.MustCompile(`(; .* ago| \(.* ago\))$`)
	// aroundClock splits a text at its time of day. The groups are the date, the time of day, the
	// offset, the zone's name, and the year, which date(1) prints last.
	aroundClock = regexp.MustCompile(`^(?:(.+?)[ T])?(\d[\d:.,]* ?[AP]M|\d+:[\d:.,]+) ?(Z|[-+][\d:]+)? ?([A-Z]{3,5})?( \d{4})?$`)
	weekdayDate = regexp.MustCompile(`^(MON|TUE|WED|THU|FRI|SAT|SUN),? (.+)$`)
	numericDate = regexp.MustCompile(`^\d\d?[-/.]\d\d?[-/.]\d+,?$`)
)

var errTimeFormat = errors.New("write a time such as " + TimeFormats)

// misspelled reports whether zone has the form Area/City, but is unknown. Go takes it for UTC too.
func misspelled(zone string) bool {
	zone = strings.TrimPrefix(zone, ":")
	_, err := time.LoadLocation(zone)
	return err != nil && strings.Index(zone, "/") > 0
}

// Ago parses a value of --at that is relative to the present.
func Ago(text string) (_ time.Duration, ok bool) {
	if strings.EqualFold(strings.TrimSpace(text), "now") {
		return 0, true
	}
	ago, err := units.ParseDuration(strings.TrimSuffix(strings.TrimSpace(text), " ago"))
	return ago, err == nil && ago >= 0
}

// ParseTime parses the value of --at. A time of day means its latest occurrence, and a day
// without a time, such as yesterday, means its start.
func ParseTime(text string, now time.Time) (time.Time, error) {
	return ParseTimeFlag("--at", text, now)
}

// ParseTimeFlag is ParseTime for the value of any flag.
func ParseTimeFlag(flag, text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if ago, ok := Ago(text); ok {
		return now.Add(-ago), nil
	}
	if snapshot, ok := inventory.ParseFile(text); ok {
		return snapshot.Time, nil
	}
	if t, err := parseAny(text, time.RFC3339, "20060102T150405Z"); err == nil {
		return t, nil
	}
	t, err := splitTime(text).resolve(now)
	if err != nil {
		return time.Time{}, config.Usagef("%s %q: %s", flag, text, err)
	}
	return t, nil
}

func parseAny(text string, layouts ...string) (time.Time, error) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errTimeFormat
}

// timeParts are the parts of a time as it was written, in upper case. Each may be empty.
type timeParts struct{ weekday, date, clock, offset, zone string }

func splitTime(text string) timeParts {
	text = strings.Join(strings.Fields(text), " ")
	p := timeParts{date: strings.ToUpper(ageSuffix.ReplaceAllString(text, ""))}
	if m := aroundClock.FindStringSubmatch(p.date); m != nil {
		p = timeParts{date: m[1] + m[5], clock: strings.ReplaceAll(m[2], " ", ""), offset: m[3], zone: m[4]}
	}
	if m := weekdayDate.FindStringSubmatch(p.date); m != nil {
		p.weekday, p.date = m[1], m[2]
	}
	return p
}

func (p timeParts) resolve(now time.Time) (time.Time, error) {
	location, err := p.location(now)
	if err != nil {
		return time.Time{}, err
	}
	now = now.In(location)
	day, err := parseDay(p.date, now)
	if err != nil {
		return time.Time{}, err
	}
	if p.weekday != "" && !strings.EqualFold(p.weekday, day.Format("Mon")) {
		return time.Time{}, fmt.Errorf("%s is a %s: correct the date or the weekday", day.Format(time.DateOnly), day.Weekday())
	}
	if p.date != "" && p.clock == "" {
		start, _ := occurrences(combine(day, time.Time{}, location))
		return start, nil
	}
	clock, err := parseAny(p.clock, "15:04:05", "15:04", "3:04:05PM", "3:04PM", "3PM")
	if err != nil {
		return time.Time{}, err
	}
	t := combine(day, clock, location)
	if first, _ := occurrences(t); p.date == "" && first.After(now) {
		t = combine(day.AddDate(0, 0, -1), clock, location)
	}
	if t.Format(time.TimeOnly) != clock.Format(time.TimeOnly) {
		return time.Time{}, fmt.Errorf("that time does not exist, because the clocks skip forward to %s: write the time with its offset", t.Format(time.RFC3339))
	}
	return unambiguous(t, now)
}

// location returns the time zone that p names, or else the zone of now.
func (p timeParts) location(now time.Time) (*time.Location, error) {
	if p.offset != "" {
		t, err := parseAny(p.offset, "Z07:00", "-0700", "-07")
		_, offset := t.Zone()
		return time.FixedZone("", offset), err
	}
	if p.zone == "UTC" || p.zone == "GMT" {
		return time.UTC, nil
	}
	const useOffset = "write the time with its offset, as in 2026-01-02T10:15:00+01:00"
	if zone := os.Getenv("TZ"); (posixRule.MatchString(zone) || misspelled(zone)) && now.Location().String() == "UTC" {
		return nil, fmt.Errorf("keelson cannot use TZ=%s: %s", zone, useOffset)
	}
	if p.zone == "" {
		return now.Location(), nil
	}
	for months := range 12 { // summer time has another name
		if name, offset := now.AddDate(0, -months, 0).Zone(); strings.EqualFold(name, p.zone) {
			return time.FixedZone(name, offset), nil
		}
	}
	return nil, fmt.Errorf("%s is neither UTC nor the local time zone, and abbreviations are not unique: %s", p.zone, useOffset)
}

// parseDay returns a calendar day, as midnight in UTC.
func parseDay(date string, now time.Time) (time.Time, error) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	switch {
	case date == "" || date == "TODAY":
		return today, nil
	case date == "YESTERDAY":
		return today.AddDate(0, 0, -1), nil
	case numericDate.MatchString(date):
		return time.Time{}, errors.New("such a date can begin with the day or the month: write the year first, as in 2026-01-31")
	}
	layouts := []string{time.DateOnly, "Jan 2 2006", "2 Jan 2006"}
	// journalctl omits the year. A log from another time zone may be a day ahead, and is not a year old.
	tomorrow := today.AddDate(0, 0, 1)
	for _, year := range []int{tomorrow.Year(), tomorrow.Year() - 1} {
		if day, err := parseAny(fmt.Sprint(date, " ", year), layouts...); err == nil && !day.After(tomorrow) {
			return day, nil
		}
	}
	return parseAny(date, layouts...)
}

// combine returns a time of day on a day. If the clocks skip that time, it returns the moment of their change.
func combine(day, clock time.Time, location *time.Location) time.Time {
	t := time.Date(day.Year(), day.Month(), day.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), location)
	start, end := t.ZoneBounds()
	want := day.Format(time.DateOnly) + " " + clock.Format(time.TimeOnly)
	switch got := t.Format(time.DateTime); {
	case got < want:
		return end
	case got > want:
		return start
	}
	return t
}

// NoteYesterday prints the moment that each of the command's time flags selects, if it is a time of
// day that has not come yet, and notes a date in the future. The cause may be a typo or another time zone.
func NoteYesterday(cmd *cobra.Command) {
	now := time.Now()
	for _, name := range []string{"at", "to-at", "since", "until"} {
		text, _ := cmd.Flags().GetString(name) // empty if the command has no such flag
		if t, err := ParseTime(text, now); err == nil && splitTime(text).date == "" && t.Day() != now.In(t.Location()).Day() {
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
func unambiguous(t, now time.Time) (time.Time, error) {
	first, last := occurrences(t)
	if first.Equal(last) || last.After(now) {
		return first, nil
	}
	return time.Time{}, fmt.Errorf("that time occurred twice, because the clocks went back: write %s or %s",
		first.Format(time.RFC3339), last.Format(time.RFC3339))
}
