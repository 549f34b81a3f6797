package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/bench/internal/report"
	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
)

// trial is one fault on one system.
type trial struct {
	fault   systems.Fault
	system  systems.System
	server  *systems.Server
	outcome outcome
	err     error
}

func (b bench) playFaults(ctx context.Context, faults []systems.Fault) (failures error) {
	var trials []*trial
	for _, f := range faults {
		chosen, err := b.choose(f.Systems...)
		if err != nil {
			return err
		}
		for _, system := range chosen {
			trials = append(trials, &trial{fault: f, system: system})
		}
	}
	if len(trials) == 0 {
		return nil
	}
	table := report.Caption("One window of %s", b.window) +
		report.Header(2, "fault", "system", "longest pause, s", "failed writes", "median before, ms", "median afterwards, ms", "ratio")
	fmt.Fprint(os.Stdout, table)
	for group := range slices.Chunk(trials, b.parallel) {
		b.playTogether(ctx, group)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, t := range group {
			cells := t.outcome.cells()
			if t.err != nil {
				cells = slices.Repeat([]string{"failed"}, len(cells))
				failures = errors.Join(failures, fmt.Errorf("%s on %s: %w", t.fault.Name, t.system.Name, t.err))
			}
			row := report.Row(append([]string{"`" + t.fault.Name + "`: " + t.fault.Doc, "`" + t.system.Name + "`"}, cells...)...)
			fmt.Fprint(os.Stdout, row)
			table += row
		}
	}
	return errors.Join(failures, report.ReplaceTable(b.readme, "gray", table))
}

// playTogether starts all systems first, so that no start disturbs a measurement.
func (b bench) playTogether(ctx context.Context, trials []*trial) {
	var all sync.WaitGroup
	for _, t := range trials {
		dir := filepath.Join(b.faultDir, t.fault.Name+"-"+t.system.Name)
		defer func() { _ = os.RemoveAll(dir) }()
		all.Go(func() { t.server, t.err = t.fault.Start(ctx, t.system, b.programs[t.system.Name], dir) })
	}
	all.Wait()
	for _, t := range trials {
		if t.err == nil {
			all.Go(func() {
				defer t.server.Kill()
				t.outcome, t.err = b.play(ctx, t.fault, t.server)
			})
		}
	}
	all.Wait()
}

func (b bench) play(ctx context.Context, f systems.Fault, s *systems.Server) (outcome, error) {
	stop, err := workload.Trickle(ctx, s, f)
	if err != nil {
		return outcome{}, err
	}
	systems.Sleep(ctx, b.duration)
	began := time.Now()
	err = f.Play(ctx, s, b.window)
	ended := began.Add(f.Steps + b.window)
	return judge(stop(), began, ended.Add(-b.window/2), ended), err
}

// outcome is what the clients of the healthy nodes have seen.
type outcome struct {
	pause          time.Duration // the longest time without a successful write, on the worst node
	unfinished     bool          // that pause lasted until the end
	writes, failed int
	before, after  float64 // median latencies in milliseconds; 0 if most writes failed
}

// judge takes the writes of each healthy node, in the order in which they ended.
func judge(nodes [][]workload.Write, began, settled, ended time.Time) (o outcome) {
	var before, after []workload.Write
	for _, writes := range nodes {
		last := began
		for _, w := range writes {
			if w.Ended.Before(began) {
				before = append(before, w)
				continue
			}
			if w.Ended.After(ended) {
				break
			}
			if w.Ended.After(settled) {
				after = append(after, w)
			}
			o.writes++
			if w.Failed {
				o.failed++
				continue
			}
			if gap := w.Ended.Sub(last); gap > o.pause {
				o.pause, o.unfinished = gap, false
			}
			last = w.Ended
		}
		if gap := ended.Sub(last); gap > o.pause {
			o.pause, o.unfinished = gap, true
		}
	}
	o.before, o.after = medianLatency(before), medianLatency(after)
	return o
}

// medianLatency ranks failed writes last, however quickly they were refused.
func medianLatency(writes []workload.Write) float64 {
	var took []time.Duration
	for _, w := range writes {
		if !w.Failed {
			took = append(took, w.Ended.Sub(w.Began))
		}
	}
	if len(took) <= len(writes)/2 {
		return 0
	}
	slices.Sort(took)
	return took[len(writes)/2].Seconds() * 1000
}

func (o outcome) cells() []string {
	pause, after, ratio := fmt.Sprintf("%.1f", o.pause.Seconds()), "most fail", "–"
	if o.unfinished {
		pause = "over " + pause
	}
	if o.after > 0 {
		after, ratio = report.Number(o.after), fmt.Sprintf("%.1f", o.after/o.before)
	}
	return []string{pause, fmt.Sprintf("%d of %d", o.failed, o.writes), report.Number(o.before), after, ratio}
}
