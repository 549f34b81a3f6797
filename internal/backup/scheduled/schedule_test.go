package scheduled

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// TestScheduleTimes: the times are those of cron (crontab(5)); the calendar begins on
// Friday, 18 December 2026.
func TestScheduleTimes(t *testing.T) {
	start := time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		// If both days are given, either may match, unless one starts with *.
		"0 3 13 * 5":            "Fri 12-25 03:00, Fri 01-01 03:00, Fri 01-08 03:00, Wed 01-13 03:00",
		"0 3 1 * 7":             "Sun 12-20 03:00, Sun 12-27 03:00, Fri 01-01 03:00",
		"0 3 1,15 * MON":        "Mon 12-21 03:00, Mon 12-28 03:00, Fri 01-01 03:00",
		"0 3 */2 * 1":           "Mon 12-21 03:00, Mon 01-11 03:00, Mon 01-25 03:00",
		"0 3 1-7 * */2":         "Sat 01-02 03:00, Sun 01-03 03:00, Tue 01-05 03:00",
		"0 3 1 * *":             "Fri 01-01 03:00, Mon 02-01 03:00",
		"0 3 * * 0":             "Sun 12-20 03:00, Sun 12-27 03:00",
		"0 3 * * 7":             "Sun 12-20 03:00, Sun 12-27 03:00",
		"0 3 * * Sun":           "Sun 12-20 03:00, Sun 12-27 03:00",
		"0 3 * * fri-sun":       "Sat 12-19 03:00, Sun 12-20 03:00, Fri 12-25 03:00",
		"0 3 * * 5-7":           "Sat 12-19 03:00, Sun 12-20 03:00, Fri 12-25 03:00",
		"0 3 * * mon,WED":       "Mon 12-21 03:00, Wed 12-23 03:00",
		"0 3 * * */7":           "Sun 12-20 03:00, Sun 12-27 03:00",
		"0 3 1 jan,Mar *":       "Fri 01-01 03:00, Mon 03-01 03:00",
		"0 3 1 */12 *":          "Fri 01-01 03:00, Sat 01-01 03:00",
		"0 3 */31 * *":          "Fri 01-01 03:00, Mon 02-01 03:00",
		"0 3 31 * *":            "Thu 12-31 03:00, Sun 01-31 03:00, Wed 03-31 03:00",
		"0 3 29 2 *":            "Tue 02-29 03:00, Sun 02-29 03:00",
		"0 3 31 2 1":            "Mon 02-01 03:00, Mon 02-08 03:00",
		"10-40/15 8-18/5 * * *": "Fri 12-18 13:10, Fri 12-18 13:25, Fri 12-18 13:40, Fri 12-18 18:10",
		"*/20 */24 * * *":       "Sat 12-19 00:00, Sat 12-19 00:20, Sat 12-19 00:40, Sun 12-20 00:00",
		"*/60 * * * *":          "Fri 12-18 13:00, Fri 12-18 14:00",
		"5,35\t13 * * *":        "Fri 12-18 13:05, Fri 12-18 13:35, Sat 12-19 13:05",
		"@hourly":               "Fri 12-18 13:00, Fri 12-18 14:00",
		"@daily":                "Sat 12-19 00:00, Sun 12-20 00:00",
		"@midnight":             "Sat 12-19 00:00, Sun 12-20 00:00",
		"@weekly":               "Sun 12-20 00:00, Sun 12-27 00:00",
		"@monthly":              "Fri 01-01 00:00, Mon 02-01 00:00",
		"@yearly":               "Fri 01-01 00:00, Sat 01-01 00:00",
		"@annually":             "Fri 01-01 00:00, Sat 01-01 00:00",
		"@every 6h":             "Fri 12-18 18:00, Sat 12-19 00:00",
		// 3 o'clock in Berlin is 2 o'clock in UTC; in New York it is 8.
		"CRON_TZ=Europe/Berlin 0 3 1 * 7": "Sun 12-20 02:00, Sun 12-27 02:00, Fri 01-01 02:00",
		"TZ=America/New_York\t0 3 * * *":  "Sat 12-19 08:00",
		"CRON_TZ=Europe/Berlin @daily":    "Fri 12-18 23:00",
	} {
		s, err := ParseSchedule(text)
		if err != nil {
			t.Error(err)
			continue
		}
		var got []string
		for at := start; len(got) <= strings.Count(want, ","); {
			at = s.Next(at)
			got = append(got, at.Format("Mon 01-02 15:04"))
		}
		if !slices.Equal(got, strings.Split(want, ", ")) {
			t.Errorf("%q: %q, want %s", text, got, want)
		}
	}
}

func TestScheduleRefused(t *testing.T) {
	for text, want := range map[string]string{
		"":                         "empty",
		"0 3 * *":                  "5 fields",
		"0 0 3 * * *":              "5 fields",
		"0 3 31 2 *":               "this time never comes",
		"0 3 31 4,6,9,11 *":        "this time never comes",
		"0 24 * * *":               "above maximum",
		"0 */48 * * *":             "step",
		"0 3 * * monday":           "monday",
		"@reboot":                  "@reboot",
		"CRON_TZ=Mars/Base @daily": "Mars/Base",
		"TZ= @daily":               "time",
	} {
		if _, err := ParseSchedule(text); !errors.Is(err, objstore.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want it to say %q", text, err, want)
		}
	}
}

// TestUnknownZone: a TZ that Go does not know is reported if the schedule uses it.
func TestUnknownZone(t *testing.T) {
	for _, tt := range []struct {
		zone, schedule string
		said           int
	}{
		{"Mars/Base", "0 3 * * *", 1}, {"CET-1CEST", "@daily", 1}, {":Mars/Base", "@daily", 1},
		{"Mars/Base", "CRON_TZ=Europe/Berlin 0 3 * * *", 0}, {"Mars/Base", "@every 1h", 0}, {"UTC", "@daily", 0}, {"", "@daily", 0},
		{"Europe/Berlin", "@daily", 0},
	} {
		t.Setenv("TZ", tt.zone)
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, tt.schedule, "1")
			f.run(t, time.Second)
			if got := f.logged("time zone"); got != tt.said {
				t.Errorf("%+v: it is said %d times", tt, got)
			}
		})
	}
}
