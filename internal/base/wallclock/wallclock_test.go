package wallclock

import (
	"slices"
	"testing"
	"time"
)

func TestAges(t *testing.T) {
	const day, epoch = 24 * time.Hour, -20000
	for name, c := range map[string]struct{ dates, want []time.Duration }{ // in days; the last date is now
		"steady":            {[]time.Duration{100, 101, 150}, []time.Duration{50, 49, 0}},
		"was behind":        {[]time.Duration{100, 70, 71, 103, 104}, []time.Duration{4, 2, 1, 1, 0}},
		"two wrong boots":   {[]time.Duration{100, 10, 70, 101, 102}, []time.Duration{2, 2, 1, 1, 0}},
		"is behind":         {[]time.Duration{100, epoch, 70}, []time.Duration{0, 0, 0}},
		"first boot":        {[]time.Duration{epoch, 100, 101}, []time.Duration{1, 1, 0}},
		"never set":         {[]time.Duration{epoch, epoch + 2, epoch, epoch + 1}, []time.Duration{3, 1, 1, 0}},
		"was ahead":         {[]time.Duration{100, 900, 102, 105}, []time.Duration{5, 3, 3, 0}},
		"unset, and behind": {[]time.Duration{100, epoch, 70, 101}, []time.Duration{1, 0, 0, 0}},
	} {
		var dates []time.Time
		for i, d := range c.dates {
			dates, c.want[i] = append(dates, Earliest.AddDate(0, 0, int(d))), c.want[i]*day
		}
		if got := ages(dates); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// TestBootAhead: objects that were judged by a clock in the future are young again once it is set.
func TestBootAhead(t *testing.T) {
	date, now := func(int) time.Time { return Earliest }, Earliest.Add(time.Hour)
	stamps := Stamps[int]{}.Update([]int{1}, date, now.AddDate(1, 0, 0)).Update([]int{1}, date, now)
	if age := stamps[1].Age(); age.Round(time.Hour) != time.Hour {
		t.Errorf("the age is %v", age)
	}
}
