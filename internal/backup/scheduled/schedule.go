package scheduled

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/netresearch/go-cron"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Schedule says when backups are due.
type Schedule struct {
	text string
	cron cron.Schedule
}

// searchYears is how far ahead a date is searched: 29 February may be 8 years away, and
// 40 years if it must be a Sunday.
const searchYears = 40

var parser = cron.StandardParser().WithMaxSearchYears(searchYears)

// ParseSchedule parses the five fields of cron (minute, hour, day of the month, month,
// day of the week), or @hourly, @daily and so on, or @every with a duration of at least a
// second. Times are in the local time zone, unless the text begins with a zone such as
// CRON_TZ=Europe/Berlin.
func ParseSchedule(text string) (Schedule, error) {
	fields := strings.Fields(text)
	if at := slices.Index(fields, "@every"); at >= 0 { // the parser has no days
		if every, err := units.ParseDuration(strings.Join(fields[at+1:], " ")); err == nil {
			fields = append(fields[:at+1], every.String())
		}
	}
	either := false
	if n := len(fields) - 5; n >= 0 {
		either = eitherDay(fields[n+2], fields[n+4])
		wholeSteps(fields[n:])
	}
	schedule, err := parser.Parse(strings.Join(fields, " "))
	if err != nil {
		return Schedule{}, fmt.Errorf("%w: %q: %w: write five fields as for cron, such as \"30 3 * * *\", or @daily, or @every 6h", objstore.ErrUsage, text, err)
	}
	if spec, ok := schedule.(*cron.SpecSchedule); ok {
		spec.DowOrDom = either
	}
	if schedule.Next(time.Now()).IsZero() {
		return Schedule{}, fmt.Errorf("%w: %q: this time never comes", objstore.ErrUsage, text)
	}
	return Schedule{text: text, cron: schedule}, nil
}

// eitherDay reports whether a day matches if only one of its two fields matches.
// According to crontab(5) this is so if neither field starts with *.
func eitherDay(ofMonth, ofWeek string) bool {
	return !strings.ContainsAny(ofMonth[:1]+ofWeek[:1], "*?")
}

// wholeSteps replaces a step through a whole field, such as */24 in the hours, by the
// field's first value. cron understands it like this, but the library refuses it.
func wholeSteps(fields []string) {
	for i, whole := range []struct{ values, first int }{{60, 0}, {24, 0}, {31, 1}, {12, 1}, {7, 0}} {
		if fields[i] == "*/"+strconv.Itoa(whole.values) {
			fields[i] = strconv.Itoa(whole.first)
		}
	}
}

// String returns the schedule as it was written.
func (s Schedule) String() string { return s.text }

// Next returns the first time after t. If daylight saving time skips the scheduled hour, that
// is an hour later. If the hour repeats, it is due twice.
func (s Schedule) Next(t time.Time) time.Time { return s.cron.Next(t) }

// unknownZone returns the time zone in TZ if the schedule uses it but Go does not know
// it. Go then uses UTC without an error.
func (s Schedule) unknownZone() string {
	spec, ok := s.cron.(*cron.SpecSchedule)
	name := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if !ok || spec.Location != time.Local {
		return ""
	}
	// TZ may also be the path of a zone file, which only Go's start-up code reads.
	if _, err := time.LoadLocation(name); err == nil || filepath.IsAbs(name) && time.Local.String() != time.UTC.String() {
		return ""
	}
	return name
}
