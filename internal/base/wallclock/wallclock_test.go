package wallclock

import (
	"slices"
	"testing"
	"time"
)

func TestAges(t *testing.T) {
	const day, epoch = 24 * time.Hour, -20000
	for name, c := range map[string]struct{ dates, want []int }{ // in days; the last date is now
		"steady":            {[]int{100, 101, 150}, []int{50, 49, 0}},
		"was behind":        {[]int{100, 70, 71, 103, 104}, []int{4, 2, 1, 1, 0}},
		"two wrong boots":   {[]int{100, 10, 70, 101, 102}, []int{2, 2, 1, 1, 0}},
		"is behind":         {[]int{100, epoch, 70}, []int{0, 0, 0}},
		"first boot":        {[]int{epoch, 100, 101}, []int{1, 1, 0}},
		"never set":         {[]int{epoch, epoch + 2, epoch, epoch + 1}, []int{3, 1, 1, 0}},
		"was ahead":         {[]int{100, 900, 102, 105}, []int{5, 3, 3, 0}},
		"unset, and behind": {[]int{100, epoch, 70, 101}, []int{1, 0, 0, 0}},
	} {
		var dates []time.Time
		var want []time.Duration
		for i, d := range c.dates {
			dates, want = append(dates, Earliest.AddDate(0, 0, d)), append(want, time.Duration(c.want[i])*day)
		}
		if got := ages(dates); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", name, got, want)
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
