package jobs

import (
	"context"
	"runtime/pprof"

	"golang.org/x/sync/errgroup"
)

// Label is the profile label that names a goroutine's job.
const Label = "job"

// Do calls fn under the profile label of job. It is the first call of a goroutine that outlasts a request.
func Do(job Job, fn func()) {
	pprof.Do(context.Background(), pprof.Labels(Label, string(job)), func(context.Context) { fn() })
}

// Task is a goroutine of a job. Run returns when its context ends, or earlier if the work is done or has failed.
// The zero Task starts nothing.
type Task struct {
	job Job
	run func(context.Context) error
}

// Fallible returns a task whose error goes to its owner.
func Fallible(job Job, run func(context.Context) error) Task { return Task{job, run} }

// Loop returns a task that handles its own errors.
func Loop(job Job, run func(context.Context)) Task {
	return Task{job, func(ctx context.Context) error {
		run(ctx)
		return nil
	}}
}

// Server returns the task of an accept loop, which its owner ends by closing the listener.
func Server(serve func() error) Task {
	return Task{Serve, func(context.Context) error { return serve() }}
}

// If returns t if wanted is true, and otherwise the zero Task.
func (t Task) If(wanted bool) Task {
	if !wanted {
		return Task{}
	}
	return t
}

// Group is the tasks that stop together. A nil Group has none.
type Group struct {
	cancel  context.CancelFunc
	running errgroup.Group
}

// Start runs tasks until ctx ends or Cancel is called. If failed is not nil, it receives each task's error at once.
func Start(ctx context.Context, failed func(error), tasks ...Task) *Group {
	g := new(Group)
	ctx, g.cancel = context.WithCancel(ctx)
	for _, t := range tasks {
		if t.run == nil {
			continue
		}
		g.running.Go(func() (err error) {
			Do(t.job, func() { err = t.run(ctx) })
			if err != nil && failed != nil {
				failed(err)
			}
			return err
		})
	}
	return g
}

// Cancel ends the context of the tasks, and does not wait.
func (g *Group) Cancel() {
	if g != nil {
		g.cancel()
	}
}

// Wait returns the first error, once all tasks have returned.
func (g *Group) Wait() error {
	if g == nil {
		return nil
	}
	defer g.cancel()
	return g.running.Wait()
}

// Stop is Cancel, followed by Wait.
func (g *Group) Stop() error {
	g.Cancel()
	return g.Wait()
}
