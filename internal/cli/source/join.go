package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// openSources opens all sources as one history, or only the newest if history is false.
func (o *Flags) openSources(ctx context.Context, from []part, history bool) (all *Reader, err error) {
	if newest, ok := newestOf(from); len(from) == 1 || ok && !history || o.StoredOnly {
		for _, f := range from {
			if f.taken.IsZero() && f.name() != newest.name() { // nothing says that it is older
				cli.Warnf(o.cmd, "%s was left out: this command reads only %s; to read it, use it alone with --from", f.name(), newest.name())
			}
		}
		all, err = o.openPart(ctx, newest, false)
		if err == nil {
			all.warnOfLaterPurges(ctx, newest)
		}
	} else {
		all, err = o.join(ctx, from)
	}
	if err != nil {
		return nil, err
	}
	return all, all.detectPrefix(ctx)
}

// join opens several sources as one history.
func (o *Flags) join(ctx context.Context, from []part) (*Reader, error) {
	kind, names := cli.KindFile, []string(nil)
	for _, f := range from {
		if f.Kind == cli.KindServer {
			kind = cli.KindServer
		}
		if !slices.Contains(names, f.given) {
			names = append(names, f.given)
		}
	}
	all, err := o.prepare(cli.Location{Kind: kind, Address: strings.Join(names, " and ")})
	if err != nil {
		return nil, err
	}
	all.From, all.Joined = names, true
	var parts []past.Part
	purges := newPurgeMask(ctx, all, from)
	found := make(map[string]part)
	from = slices.Clone(from) // opening a source sets its revision
	for i, f := range from {
		name := f.name()
		found[name] = f
		parts = append(parts, past.Part{
			Name: name, ID: f.id, Revision: f.revision, Taken: f.taken, Exact: f.exact,
			Open: func(ctx context.Context) (past.Reader, error) {
				r, err := all.openReader(ctx, f, false)
				if err != nil {
					return nil, err
				}
				from[i].revision, _ = r.Revisions()
				return readablePart{Reader: purges.apply(ctx, f, r), all: all}, nil
			},
		})
	}
	all.Reader, err = past.Join(ctx, parts, snapshot.Aside{}, func(p *past.Part, why error) error {
		f := found[p.Name]
		all.timelines = slices.DeleteFunc(all.timelines, func(t *timeline) bool { return t == f.timeline })
		all.Continuous = len(all.timelines) > 0
		switch {
		case errors.Is(why, past.ErrOtherHistory) && f.timeline != nil:
			cli.Warnf(o.cmd, "%s was left out: %s; to read it, use the backup alone with --timeline=%d", p.Name, escape(why.Error()), f.timeline.Number)
		case errors.Is(why, past.ErrOtherHistory):
			cli.Warnf(o.cmd, "%s was left out: %s: it is from another cluster, or from before a restore; to read it, use it alone with --from",
				p.Name, escape(why.Error()))
		case f.discovered:
			cli.Warnf(o.cmd, "%s was left out: %s", p.Name, escape(why.Error()))
		default:
			return why
		}
		all.LeftOut = append(all.LeftOut, p.Name)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return o.checkOrder(ctx, all, slices.DeleteFunc(from, func(f part) bool { return slices.Contains(all.LeftOut, f.name()) }))
}

// checkOrder looks for older backups with a higher revision than the newest source. Once both are
// compacted, a join may find no contradiction, and takes such a backup for the latest state. Only
// a server with a leader proves it wrong, since the time of a file may be that of a copy.
func (o *Flags) checkOrder(ctx context.Context, all *Reader, joined []part) (*Reader, error) {
	newest, _ := newestOf(joined)
	if newest.timeline != nil { // it may have been read only up to the selected state
		newest.revision = max(newest.revision, newest.timeline.Newest.Revision)
	}
	i := slices.IndexFunc(joined, func(f part) bool {
		older := !f.taken.IsZero() && (newest.taken.IsZero() || f.taken.Before(newest.taken))
		if f.timeline != nil { // it was listed before the current data was read, but may have grown since
			older, f.revision = newest.taken.IsZero(), min(f.revision, f.timeline.Newest.Revision)
		}
		return older && newest.revision > 0 && f.revision > newest.revision
	})
	if i < 0 {
		return all, nil
	}
	name := joined[i].name()
	if newest.Kind != cli.KindServer || all.Stale {
		all.notice(fmt.Sprintf("%s has a higher revision than %s, which seems newer, and is read as the later state; "+
			"if the store was restored in between, the result is wrong: leave one of them out of --from", name, newest.name()))
		return all, nil
	}
	cli.Warnf(o.cmd, "%s was left out: it has a higher revision than %s: it is from another cluster, or from before a restore; "+
		"to read it, use it alone with --from", name, newest.name())
	if err := all.Close(); err != nil {
		return nil, err
	}
	rest, err := o.join(ctx, slices.Delete(joined, i, i+1))
	if err != nil {
		return nil, err
	}
	rest.LeftOut = slices.Concat(all.LeftOut, []string{name}, rest.LeftOut)
	return rest, nil
}

// newestOf returns the newest source. sure is false if the timestamps are inconclusive.
func newestOf(from []part) (newest part, sure bool) {
	newest, sure = from[0], true
	for _, f := range from {
		sure = sure && (f.exact || f.taken.IsZero())
		if !newest.taken.IsZero() && (f.taken.IsZero() || f.taken.After(newest.taken)) {
			newest = f
		}
	}
	return newest, sure
}

// readablePart is a part of a join without the keys that a server among the parts hides from the
// user. Otherwise a backup that has them would contradict that server.
type readablePart struct {
	past.Reader
	all *Reader
}

// Versions implements past.Reader. A join reads nothing else.
func (p readablePart) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	return p.Reader.Versions(ctx, sel, func(v *past.Version) error {
		if !p.all.MayRead(string(v.Key)) {
			return nil
		}
		return fn(v)
	})
}
