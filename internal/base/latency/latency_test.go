package latency

import (
	"testing"
	"time"
)

func TestMeter(t *testing.T) {
	m := Meter{Window: 100}
	at := func(n int64) time.Time { return time.Unix(0, n) }
	expect := func(what string, now int64, want Reading, current, worst time.Duration) {
		t.Helper()
		if got := m.Read(at(now)); got != want || got.Current() != current || got.Worst() != worst {
			t.Errorf("%s: %+v, currently %v, at worst %v", what, got, got.Current(), got.Worst())
		}
	}
	m.Begin(at(10))
	m.Begin(at(20))
	expect("the oldest in flight", 40, Reading{Age: 30}, 30, 30)
	m.End(at(60))
	expect("progress", 61, Reading{Age: 1, Peak: 50}, 1, 50)
	m.Discard()
	expect("one outlier", 70, Reading{Peak: 50}, 0, 50)
	m.Observe(at(100), 20)
	m.Observe(at(110), 5)
	expect("three", 110, Reading{Typical: 20, Least: 5, Peak: 50}, 20, 50)
	expect("the peak has expired", 170, Reading{Typical: 20, Least: 5, Peak: 20}, 20, 20)
	expect("idle", 300, Reading{Typical: 20, Least: 5}, 0, 20)
}
