package apply

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

const (
	// quiet is how long the target must hold. Controllers that watch an object react within about a second.
	quiet = 3 * time.Second
	// pause lets a controller finish its reaction before the run looks again.
	pause = time.Second
	// maxRepeats limits how often a goal is applied again. A controller that outlasts them means it.
	maxRepeats = 3
)

// Converge follows the first writes of a run, until all goals that it has not given up have held for the quiet period.
// It reports each repetition, and as a failure each goal that it gives up. The error says why it stopped early.
//
//	┌─▶ pause ─▶ observe each goal ─▶ nothing written for the quiet period? ─▶ done
//	│                  │ differs
//	└── apply again ◀──┴─▶ give up, if it is a person's change or keeps coming back
func Converge(ctx context.Context, api *API, goals []*Goal, report func(Outcome)) error {
	repeats, written := make(map[*Goal]int), time.Now()
	for goals = slices.Clone(goals); len(goals) > 0; {
		if !jobs.Sleep(ctx, pause) {
			return ctx.Err()
		}
		observed := time.Now()
		for i, g := range goals {
			d, err := g.pursue(ctx, api, repeats[g] < maxRepeats)
			switch {
			case err != nil:
				report(Failure(g.Title, err))
				goals[i] = nil
			case d != nil:
				report(Outcome{Title: g.Title, Result: Noted, Text: d.Text + "; applied again"})
				repeats[g]++
				written = time.Now()
			}
			if err != nil && Fatal(ctx, err) {
				return err
			}
		}
		if observed.Sub(written) >= quiet {
			break
		}
		goals = slices.DeleteFunc(goals, func(g *Goal) bool { return g == nil })
	}
	return nil
}

// pursue observes a goal, and applies it again if it may. It returns the difference that it has removed.
func (g *Goal) pursue(ctx context.Context, api *API, again bool) (d *Difference, err error) {
	var written map[string]any
	err = api.Modify(ctx, g.Path, func(current map[string]any) (err error) {
		if d, err = g.observe(ctx, api, current); d == nil {
			return err
		}
		switch {
		case d.Stays:
			return d
		case !again:
			return &Difference{d.Text + "; it keeps happening", true}
		case g.want == nil:
			return g.remove(ctx, current)
		}
		if err := g.Prepare(ctx, api); err != nil {
			return err
		}
		written, err = api.Put(ctx, g.Path, g.reach(current))
		return err
	})
	if written != nil {
		err = g.Finish(ctx, api, written)
	}
	switch {
	case err == nil, isDifference(err):
		return d, err
	case d == nil:
		return nil, fmt.Errorf("it cannot be read again: %w", err)
	}
	return nil, fmt.Errorf("%s; applying it again: %w", d.Text, err)
}

// observe also reports what is about to replace a key.
func (g *Goal) observe(ctx context.Context, api *API, current map[string]any) (*Difference, error) {
	if d := g.compare(current); d != nil || current == nil || !g.hasKey() {
		return d, nil
	}
	threats, err := api.threats(ctx, g.want, afterWrite)
	if len(threats) == 0 {
		return nil, err
	}
	return &threats[0].Difference, nil
}
