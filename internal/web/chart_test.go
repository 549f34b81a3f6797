package web

import (
	"net/http"
	"testing"
	"time"
)

func TestChart(t *testing.T) {
	start := time.Date(2026, 1, 2, 10, 1, 0, 0, time.UTC)
	for _, tt := range []struct {
		cookie string
		span   time.Duration
		want   string
	}{
		{"", 0, "1 s: 10:00:50 10:01:00; back to 10:01:00"},
		{"../x|x", time.Hour, "60 s: 10:20 10:40 11:00; back to 10:01:00"},
		{"Unknown/Here|345", 20 * time.Hour, "20 min: 18:00 00:00 06:00 12:00; back to 15:46:00"},
		{"UTC|0", 7 * 24 * time.Hour, "3 h: Jan 3 Jan 5 Jan 7 Jan 9; back to 10:01:00"},
	} {
		r := &http.Request{Header: http.Header{"Cookie": {zoneCookie + "=" + tt.cookie}}}
		c := chartOf(&Timeline{Moment: start, Activities: []Activity{{Times: []int64{start.Unix(), start.Add(tt.span).Unix()}}}}, zoneOf(r).location)
		got := c.Step() + ":"
		for _, tick := range c.Ticks {
			got += " " + tick.Label
		}
		if got += "; back to " + c.Moment.Label; got != tt.want {
			t.Errorf("%s, want %s", got, tt.want)
		}
	}
}
