package sqllog

import (
	"context"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// Poll repeatedly asks for the head until ctx ends or the log fails.
type Poll struct {
	Status *Status
	Logger *logrus.Entry

	// Head asks. Final reports whether its error ends the log.
	Head  func(context.Context) (eventlog.Position, error)
	Final func(error) bool

	// Wait returns the pause before the next question. head is the newest answer.
	Wait func(head eventlog.Position) time.Duration
}

// Run calls notify with each answer.
func (p *Poll) Run(ctx context.Context, notify func(eventlog.Position)) error {
	var head eventlog.Position
	for {
		wait := p.Wait(head)
		if _, ok := p.Status.Answers(); !ok { // the server may refuse writes until the next answer
			wait = min(wait, LastPause)
		}
		if !jobs.Sleep(ctx, wait) {
			return nil
		}
		asked := time.Now()
		newest, err := p.Head(ctx)
		jobs.Report(ctx, jobs.Poll, err)
		switch {
		case err == nil:
			head = newest
			notify(head)
			if p.Status.answers.Set(true) {
				p.Logger.Info("the database answers again")
			}
		case p.Final(err):
			return err
		case ctx.Err() == nil && p.Status.answers.SetSince(false, asked):
			p.Logger.WithError(err).Warn("the database does not answer; requests and watches wait for it")
		}
	}
}
