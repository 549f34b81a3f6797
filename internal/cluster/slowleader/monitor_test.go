package slowleader

import (
	"slices"
	"testing"
	"time"
)

// play runs node 2's monitor for a minute. It returns when the node challenges, or 0, and the bytes of its trials.
func play(world func(at time.Duration) View, trialTakes time.Duration) (challenge time.Duration, bytes int) {
	type flight struct {
		Probe
		ends time.Duration
	}
	var open []flight
	m := NewMonitor(100 * ms)
	for at := time.Duration(0); at < time.Minute; at += 100 * ms {
		now, v := time.Unix(0, int64(at)), world(at)
		for _, p := range m.Tick(now, v, v.Reports[2]) {
			bytes += p.Bytes
			f := flight{p, at}
			if p.Bytes > 0 {
				f.ends += trialTakes % Never
			}
			open = append(open, f)
		}
		open = slices.DeleteFunc(open, func(f flight) bool {
			if f.Bytes > 0 && trialTakes == Never {
				m.Failed(now, f.Probe)
			} else if f.ends <= at {
				m.Answered(now, f.Probe, new(v.Reports[f.To]))
			}
			return f.ends <= at
		})
		if m.Challenge(now).Cause != "" {
			return at, bytes
		}
	}
	return 0, bytes
}

func TestMonitor(t *testing.T) {
	always := func(facts ...fact) func(time.Duration) View {
		return func(time.Duration) View { return cluster(facts...) }
	}
	stalls := func(length time.Duration, facts ...fact) func(time.Duration) View {
		return func(at time.Duration) View {
			v := cluster(facts...)
			if age := at % (10 * time.Second); age < length {
				hung(1, age)(&v)
			}
			return v
		}
	}
	large := report(1, func(r *Report) { r.Load = 100_000 })
	for _, c := range []struct {
		name            string
		world           func(time.Duration) View
		trialTakes      time.Duration
		challenge       time.Duration
		mostTrialsBytes int
	}{
		{"all is well", always(), 0, 0, 0},
		{"a hang", stalls(Never, large), 0, 1100 * ms, TrialBytes},
		{"syncs of 100 ms", always(disk(1, 100*ms)), 0, 5800 * ms, TrialBytes},
		{"short stalls", stalls(700 * ms), 0, 0, 0},
		{"long stalls among slow disks", stalls(2000*ms, disk(2, 300*ms), disk(3, 300*ms)), 0, 0, 0},
		{"a thin link", always(writes(6000*ms), large), 0, 600 * ms, 100_000},
		{"all links are thin", always(writes(6000*ms), large), 2000 * ms, 0, 300_000},
		{"all links drop large packets", always(writes(6000 * ms)), Never, 0, 600 * TrialBytes},
		{"a witness", stalls(Never, witness), 0, 1500 * ms, TrialBytes},
		{"the witness is down", stalls(Never, witness), Never, 0, 60 * TrialBytes},
	} {
		if at, bytes := play(c.world, c.trialTakes); at != c.challenge || bytes > c.mostTrialsBytes {
			t.Errorf("%s: a challenge after %v, with trials of %d bytes", c.name, at, bytes)
		}
	}
}

func TestProbation(t *testing.T) {
	for _, resigned := range []bool{false, true} {
		m := NewMonitor(100 * ms)
		tick := func(second int64, leader uint64) (onProbation, holdsBack bool) {
			now, v := time.Unix(second, 0), cluster(func(v *View) { v.Leader = leader })
			for _, p := range m.Tick(now, v, v.Reports[2]) {
				m.Answered(now, p, new(v.Reports[p.To]))
			}
			return m.View().Reports[2].Probation, m.HoldsBack(now)
		}
		tick(0, 2)
		if resigned {
			m.Resigned(2)
		}
		for _, second := range []int64{1, 3, 300, 301} {
			onProbation, holdsBack := tick(second, 0)
			if onProbation != (!resigned && second < 301) || holdsBack != (!resigned && second < 3) {
				t.Errorf("resigned %v, after %d s: probation %v, holds back %v", resigned, second, onProbation, holdsBack)
			}
		}
	}
}

func TestRecallLinks(t *testing.T) {
	m, now := NewMonitor(100*ms), time.Unix(0, 0)
	for i, c := range []struct {
		probes, lateEvery int // to node 3
		lossy, recovered  bool
	}{{32, 16, false, false}, {32, 4, true, false}, {4, 1, true, true}, {10, 99, true, true}, {25, 99, false, false}} {
		for n := 1; n <= c.probes; n++ {
			now = now.Add(time.Second)
			for _, p := range m.Tick(now, cluster(), Report{}) {
				took := ms
				if p.To == 3 && n%c.lateEvery == 0 {
					took = retransmission
				}
				m.Answered(now.Add(took), p, nil)
			}
		}
		if v := m.View(); slices.Equal(v.Lossy, []uint64{3}) != c.lossy || (len(v.Recovered) == 1) != c.recovered {
			t.Errorf("step %d: lossy %v, recovered %v", i, v.Lossy, v.Recovered)
		}
	}
}
