package web

import (
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
)

// chart counts changes over time. Edits and routine changes have separate scales, or edits would be invisible.
type chart struct {
	Bars                   []bar
	MostEdits, MostRoutine int64
	Ticks, Warnings        []mark
	Moment                 *mark

	from, width int64 // of the first bar, in Unix seconds
}

type bar struct {
	X              string
	After          time.Time // the last second before it
	Edits, Routine int64
	Undone         bool
	TabStop        bool // the arrow keys reach the others
}

// mark is a labeled place on the time axis.
type mark struct {
	X, Label string
	Late     bool // it is in the right half
}

const (
	maxBars  = 72
	maxTicks = 4 // more do not fit on a phone
	day      = 24 * 60 * 60
)

// roundStep returns a round number of seconds, of which fewer than most fit into a span.
func roundStep(span, most int64) int64 {
	for _, step := range []int64{1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1200, 1800, 3600, 2 * 3600, 3 * 3600, 6 * 3600, 12 * 3600} {
		if span/step < most {
			return step
		}
	}
	return (span/most/day + 1) * day
}

// chartOf returns nil if no change has a time.
func chartOf(t *Timeline, zone *time.Location) *chart {
	from, to := int64(math.MaxInt64), int64(math.MinInt64)
	for _, a := range t.Activities {
		for _, at := range a.Times {
			from, to = min(from, at), max(to, at)
		}
	}
	if from > to {
		return nil
	}
	for _, w := range t.Warnings {
		to = max(to, w.First.Unix())
	}
	if !t.Moment.IsZero() {
		from, to = min(from, t.Moment.Unix()), max(to, t.Moment.Unix())
	}
	// The bars have fixed boundaries, so that they stay in place as time passes.
	c := &chart{width: roundStep(to-from, maxBars)}
	c.from = min(from/c.width-1, to/c.width-maxBars/4) * c.width
	c.Bars = make([]bar, (to-c.from)/c.width+2)
	c.Bars[(to-c.from)/c.width].TabStop = true
	c.count(t)
	c.label(t, zone)
	return c
}

func (c *chart) count(t *Timeline) {
	for _, a := range t.Activities {
		for _, at := range a.Times {
			if b := &c.Bars[(at-c.from)/c.width]; a.Routine {
				b.Routine++
			} else {
				b.Edits++
			}
		}
	}
	for i := range c.Bars {
		b, start := &c.Bars[i], c.from+int64(i)*c.width
		b.X, b.After = c.mark(start, "").X, time.Unix(start-1, 0)
		b.Undone = !t.Moment.IsZero() && !t.OneOperation && b.After.Unix()+c.width > t.Moment.Unix()
		c.MostEdits, c.MostRoutine = max(c.MostEdits, b.Edits), max(c.MostRoutine, b.Routine)
	}
}

func (c *chart) label(t *Timeline, zone *time.Location) {
	step, layout := roundStep(c.span(), maxTicks), "15:04"
	if step < 60 {
		layout = time.TimeOnly
	} else if step >= day {
		layout = "Jan 2"
	}
	_, offset := time.Unix(c.from, 0).In(zone).Zone()
	for at := c.from - (c.from+int64(offset))%step + step; at < c.from+c.span(); at += step {
		c.Ticks = append(c.Ticks, c.mark(at, time.Unix(at, 0).In(zone).Format(layout)))
	}
	for _, w := range t.Warnings {
		if w.First.Unix() >= c.from {
			c.Warnings = append(c.Warnings, c.mark(w.First.Unix(), w.Reason))
		}
	}
	if !t.Moment.IsZero() {
		c.Moment = new(c.mark(t.Moment.Unix(), t.Moment.In(zone).Format(time.TimeOnly)))
	}
}

func (c *chart) span() int64 { return int64(len(c.Bars)) * c.width }

func (c *chart) mark(at int64, label string) mark {
	return mark{percent(at-c.from, c.span()), label, at-c.from > c.span()/2}
}

// Width returns a percentage of a bar's width.
func (c *chart) Width(share int64) string { return percent(c.width*share, c.span()*100) }

// Step says how much time a bar covers.
func (c *chart) Step() string { return units.Span(time.Duration(c.width) * time.Second) }

// Height returns the height of a bar, of at most 36. A single change stays visible.
func (*chart) Height(n, most int64) int64 {
	if n == 0 {
		return 0
	}
	return max(36*n/most, 3)
}
