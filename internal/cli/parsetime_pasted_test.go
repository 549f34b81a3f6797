package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/config"
)

const (
	berlinNoon = "2027-01-01T11:00:00Z" // a Friday
	incident   = "2027-01-01T03:58:07Z"
)

// pastedTimes has the meaning of each text at berlinNoon, or the reason to refuse it.
var pastedTimes = []struct{ source, text, want string }{
	{"typed", "now", berlinNoon},
	{"typed", " Now\r\n", berlinNoon},
	{"typed", "today", "2026-12-31T23:00:00Z"},
	{"typed", "today 14:00", "2027-01-01T13:00:00Z"},
	{"typed", "Yesterday", "2026-12-30T23:00:00Z"},
	{"typed", "yesterday 14:00", "2026-12-31T13:00:00Z"},
	{"typed", "yesterday 2pm utc", "2026-12-31T14:00:00Z"},
	{"typed", "4:58am", "2027-01-01T03:58:00Z"},
	{"typed", "4:58\u202fPM", "2026-12-31T15:58:00Z"},
	{"typed", "12:05am", "2026-12-31T23:05:00Z"},
	{"typed", "04:58Z", "2027-01-01T04:58:00Z"},
	{"typed", "04:58:07+0100", incident},
	{"typed", "09:28:07 +0530", incident},
	{"typed", "04:58:07 CET", incident},
	{"typed", "2026-10-25 02:30 CEST", "2026-10-25T00:30:00Z"},
	{"typed", "2026-10-25 02:30 CET", "2026-10-25T01:30:00Z"},
	{"date", "Fri Jan  1 04:58:07 CET 2027", incident},
	{"date in São Paulo", "Fri Jan  1 00:58:07 -03 2027", incident},
	{"date in en_US", "Fri Jan  1 04:58:07 AM CET 2027", incident},
	{"date in en_US, glibc 2.31", "Fri 01 Jan 2027 04:58:07 AM CET", incident},
	{"date in en_GB", "Fri  1 Jan 03:58:07 GMT 2027", incident},
	{"date -u", "Fri Jan  1 03:58:07 UTC 2027", incident},
	{"date -R", "Thu, 31 Dec 2026 22:58:07 -0500", incident},
	{"date -Is", "2027-01-01T04:58:07+01:00", incident},
	{"date -Ins", "2027-01-01T04:58:07,500000000+01:00", "2027-01-01T03:58:07.5Z"},
	{"journalctl", "Jan 01 04:58:07", incident},
	{"journalctl", "Dec 31 04:58:07", "2026-12-31T03:58:07Z"},
	{"journalctl further east", "Jan 02 00:10:00", "2027-01-01T23:10:00Z"},
	{"journalctl -o short-iso", "2027-01-01T04:58:07+0100", incident},
	{"journalctl -o short-full", "Fri 2027-01-01 04:58:07 CET", incident},
	{"journalctl -o short-precise", "Jan 01 04:58:07.123456", "2027-01-01T03:58:07.123456Z"},
	{"systemctl status", "Fri 2027-01-01 04:58:07 CET; 7h 1min ago", incident},
	{"Go", "2027-01-01 09:28:07 +0530 IST", incident},
	{"the server's log", "2027-01-01T04:58:07.000000+0100", incident},
	{"undo", "2027-01-01 04:58:07 CET (7h ago)", incident},
	{"the chart", "Dec 30", "2026-12-29T23:00:00Z"},
	{"a snapshot", "20270101T035807Z", incident},
	{"a snapshot", "keelson-0123456789abcdef-42-20270101T035807Z.db", incident},
	{"a snapshot", "s3://b/keelson-0123456789abcdef-42-20270101T035807Z.db.age", incident},

	{"ambiguous", "Fri Jan  1 04:58:07 CST 2027", "CST is neither UTC nor the local time zone"},
	{"ambiguous", "04:58 AMT", "AMT is neither UTC nor the local time zone"},
	{"ambiguous", "01/02/2027", "the day or the month"},
	{"ambiguous", "1.2.27 10:15", "the day or the month"},
	{"ambiguous", "Oct 25 02:30:00", "occurred twice"},
	{"ambiguous", "2026-03-29 02:30", "does not exist"},
	{"ambiguous", "Thu 2027-01-01 04:58:07 CET", "2027-01-01 is a Friday"},
	{"a revision", "7", TimeFormats},
	{"a revision", "2027", TimeFormats},
	{"a revision", "20270101", TimeFormats},
	{"malformed", "", TimeFormats},
	{"malformed", "Fri 10:15", TimeFormats},
	{"malformed", "13:00pm", TimeFormats},
	{"malformed", "10:15 2027", TimeFormats},
	{"malformed", "10:15 +9900", TimeFormats},
	{"malformed", "10:15 GMT+1", TimeFormats},
	{"malformed", "Feb 29 10:15", TimeFormats},
}

func timeIn(t testing.TB, zone, text string) time.Time {
	t.Helper()
	location, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return at.In(location)
}

// meaning returns the time of a text in UTC, or the error.
func meaning(text string, now time.Time) string {
	at, err := ParseTime(text, now)
	if err != nil {
		return strings.Replace(err.Error(), text, "", 1)
	}
	return at.UTC().Format(time.RFC3339Nano)
}

func TestPastedTimes(t *testing.T) {
	now := timeIn(t, "Europe/Berlin", berlinNoon)
	for _, c := range pastedTimes {
		if got := meaning(c.text, now); !strings.Contains(got, c.want) {
			t.Errorf("%s, %q: %s, want %s", c.source, c.text, got, c.want)
		}
	}
	if _, relative := Ago("now"); !relative {
		t.Error("restore would accept --at=now for several nodes")
	}
}

func TestTimesInOtherZones(t *testing.T) {
	for _, c := range []struct{ zone, now, text, want string }{
		{"Europe/Berlin", "2026-03-29T12:00:00+02:00", "02:30", "does not exist"},
		{"Europe/Berlin", "2026-03-29T01:45:00+01:00", "02:30", "2026-03-28T01:30:00Z"},
		{"America/New_York", "2026-03-08T01:45:00-05:00", "2:30am", "2026-03-07T07:30:00Z"},
		{"America/New_York", "2026-03-08T12:00:00-04:00", "2:30am", "does not exist"},
		{"Europe/Berlin", "2026-03-30T00:30:00+02:00", "yesterday", "2026-03-28T23:00:00Z"},
		{"America/Santiago", "2026-09-06T12:00:00-03:00", "today", "2026-09-06T04:00:00Z"}, // has no midnight
		{"Asia/Shanghai", berlinNoon, "2026-07-01 10:15:00 CDT", "neither UTC nor"},        // its summer time until 1991
		{"UTC", "2026-12-31T23:30:00Z", "Jan 01 00:10:00", "2027-01-01T00:10:00Z"},
	} {
		if got := meaning(c.text, timeIn(t, c.zone, c.now)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// FuzzParseTime: a text is a usage error, or a time that keeps its meaning as other programs print it.
func FuzzParseTime(f *testing.F) {
	for _, c := range pastedTimes {
		f.Add(c.text)
	}
	now := timeIn(f, "Europe/Berlin", berlinNoon)
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParseTime(text, now)
		if err != nil && !errors.Is(err, config.ErrUsage) {
			t.Fatal(err)
		}
		at = at.In(now.Location()).Truncate(time.Second)
		if err != nil || at.Year() < 1970 || at.Year() > 9999 {
			return
		}
		for _, layout := range []string{time.RFC3339, time.UnixDate, time.RFC1123Z, "Mon 2006-01-02 3:04:05 PM MST"} {
			if again, err := ParseTime(at.Format(layout), now); err != nil || !again.Equal(at) {
				t.Errorf("%s: %v, %v", at.Format(layout), again, err)
			}
		}
	})
}
