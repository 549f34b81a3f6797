package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/hints"
)

// note records the settings of a server that keeps the history, for servers that have other
// settings or none. Everything is in the blob's name, which older releases ignore.
type note struct {
	settings
	renewed  int64 // when a server last had these settings, in Unix seconds
	finished int64 // number of the segment that completed the last compaction
}

type settings struct {
	retention time.Duration
	maxBytes  int64
	events    bool
}

const noteFormat = "settings-%x-%x-%x-%x-%t"

func (n note) name() string {
	return fmt.Sprintf(noteFormat, n.finished, n.renewed, int64(n.retention), n.maxBytes, n.events)
}

func parseNote(name string) (n note, ok bool) {
	_, err := fmt.Sscanf(name, noteFormat, &n.finished, &n.renewed, &n.retention, &n.maxBytes, &n.events)
	return n, err == nil && n.name() == name
}

// expires is when the last segment expires that was written with these settings.
func (n note) expires() time.Time { return time.Unix(n.renewed, 0).Add(n.retention) }

func (c contents) finished() (number int64) {
	for _, n := range c.notes {
		number = max(number, n.finished)
	}
	return number
}

func (a *Archive) own() note {
	own := settings{max(a.opt.Retention, a.agreed, a.least.retention), max(a.opt.MaxBytes, a.least.maxBytes), a.opt.Events}
	return note{own, a.now().Unix(), a.finished}
}

// inForce returns the settings that apply, this server's first.
func (a *Archive) inForce(c contents) (notes []note) {
	if a.opt.Retention != 0 {
		if notes = append(notes, a.own()); !a.opt.Shared {
			return notes
		}
	}
	for _, n := range c.notes {
		if a.now().Before(n.expires()) {
			notes = append(notes, n)
		}
	}
	return notes
}

// assumedRetention is added to the time span of a history whose settings are unknown.
const assumedRetention = 7 * 24 * time.Hour

// adopt decides whether a history is kept, and warns if that is not by this server's settings.
func (a *Archive) adopt(c *contents) {
	if a.opt.Retention == 0 && len(c.notes) == 0 && len(c.segments) > 0 {
		newest, assumed := c.newest(), settings{maxBytes: a.opt.MaxBytes}
		assumed.retention = time.Duration(max(newest.written-c.segments[0].written, 0))*time.Second + assumedRetention
		assumed.maxBytes += sizeOf(c.segments)
		c.notes = append(c.notes, note{assumed, newest.written, newest.number})
		c.assumed = true
	}
	for _, n := range c.notes {
		if a.opt.AtLeastRetention {
			a.least.retention = max(a.least.retention, n.retention)
		}
		if a.opt.AtLeastMaxBytes {
			a.least.maxBytes = max(a.least.maxBytes, n.maxBytes)
		}
	}
	if a.opt.Replicated && a.opt.Retention != 0 && a.agreed == 0 {
		for _, n := range c.notes {
			a.agreed = max(a.agreed, n.retention)
		}
	}
	notes := a.inForce(*c)
	a.active, a.retention = len(notes) > 0, a.limits(*c).retention
	for _, n := range notes {
		if n.settings == a.own().settings || !a.once(fmt.Sprint(n.settings)) {
			continue
		}
		log := a.opt.Logger.WithFields(logrus.Fields{"retention": n.retention.String(), "max-bytes": n.maxBytes, "events": n.events, "until": n.expires().UTC().Format(time.RFC3339)})
		if a.opt.Retention == 0 {
			log.Warn(hints.HistoryFlag + " is not set, but the data has a history, which includes deleted Secrets. It continues with its recorded settings until it expires" + hints.KeepOrDeleteHistory)
		} else {
			log.Warn("the history was also written with other settings, and the higher limits apply until they expire, or until every running server has a lower retention" + hints.SameHistoryLimits)
		}
	}
}

// renew writes a note if the present ones are out of date, and returns those that are obsolete.
func (a *Archive) renew(ctx context.Context, c contents) (obsolete []note) {
	notes := a.inForce(c)
	if len(notes) == 0 {
		return c.notes
	}
	next := slices.MaxFunc(notes, func(a, b note) int { return a.expires().Compare(b.expires()) })
	if a.opt.Retention != 0 {
		next = notes[0]
	}
	next.finished = max(a.finished, c.finished())
	current := slices.IndexFunc(c.notes, func(n note) bool {
		fresh := n.renewed >= next.renewed || n.renewed >= c.newest().written && a.now().Sub(time.Unix(n.renewed, 0)) < n.retention/4
		return n.settings == next.settings && n.finished == next.finished && fresh
	})
	if current >= 0 && !c.assumed {
		next = c.notes[current]
	} else if err := a.write(ctx, next.name(), []byte("\n")); err != nil {
		if ctx.Err() == nil && a.once("note") {
			a.opt.Logger.WithError(err).Warn("the settings of the history cannot be recorded; trying again")
		}
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.notes), func(n note) bool {
		return n == next || n.settings != next.settings && slices.Contains(notes, n)
	})
}

// Retention returns the retention in force. It can be another server's.
func (a *Archive) Retention() time.Duration { return a.visible.Load().retention }

// AgreeOnRetention applies the longest retention of the running servers, and ends the recorded ones above it.
func (a *Archive) AgreeOnRetention(ctx context.Context, limit time.Duration) {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	if err != nil {
		return // the caller sees that the retention has not changed
	}
	if !a.opt.Shared { // otherwise the other servers renew their notes
		a.agreed = limit
		a.restarts++
	}
	own := a.own()
	own.finished = c.finished() // this must outlast the other notes
	longer := slices.DeleteFunc(c.notes, func(n note) bool { return n.retention <= limit })
	if a.write(ctx, own.name(), []byte("\n")) != nil || remove(ctx, a.editor, nil, longer) != nil {
		return
	}
	a.opt.Logger.WithField("retention", limit.String()).Info("the history now has the longest retention of the running servers")
	if c, err := a.look(ctx); err == nil {
		a.expire(ctx, c, false)
	}
}
