package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/kube/webdata"
	"github.com/keelson-io/keelson/internal/kube/writers"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/web"
)

// Timeline implements web.History.
func (s *webSource) Timeline(ctx context.Context, q web.TimelineQuery) (*web.Timeline, error) {
	since, until, err := parsePeriod(q.Since, q.Until, time.Now().UTC())
	if err != nil {
		return nil, errors.New(advice.Detail(err, config.ErrUsage))
	}
	t := new(web.Timeline)
	return t, s.withReader(ctx, func(all *source.Reader) error {
		all.Namespace, all.AllNamespaces = q.Namespace, q.Namespace == ""
		what, err := all.Targets(ctx, nil)
		if err != nil {
			return err
		}
		selection := append(what, objects.KeyTarget(all.Prefix+"namespaces/"+q.Namespace)).Selection()
		selection.Since, selection.Until = since, until
		if t.Activities, err = webdata.Activities(ctx, all.Store, selection, writersOf(q)); err != nil || q.At+q.Revision == "" {
			return err
		}
		if err := s.addPlan(ctx, all, q, t); err != nil {
			t.Plan = "There is no plan: " + err.Error()
			if errors.Is(err, objects.ErrNotStored) || errors.Is(err, past.ErrCompacted) {
				t.Plan += "\nIn a terminal, keelson undo also searches the server's backups."
			}
		}
		return nil
	})
}

func writersOf(q web.TimelineQuery) writers.Names {
	return strings.FieldsFunc(q.By, func(r rune) bool { return r == ',' })
}

// addPlan adds the plan for the selected moment.
func (s *webSource) addPlan(ctx context.Context, all *source.Reader, q web.TimelineQuery, t *web.Timeline) (err error) {
	if !s.live || all.Stale {
		return errors.New("undo needs the cluster's current state, from a running server")
	}
	r := undo.Request{By: writersOf(q)}
	if q.At != "" {
		if r.Time, err = cli.ParseTime(q.At, time.Now().UTC()); err != nil {
			return err
		}
		if r.Revision, err = all.ExactRevisionAt(ctx, r.Time); err != nil {
			return err
		}
	} else if r.Revision, err = strconv.ParseInt(q.Revision, 10, 64); err != nil || r.Revision <= 0 {
		return fmt.Errorf("%q is not a revision", q.Revision)
	}
	plan, err := undo.New(ctx, all.Store, r)
	for mid := new(decide.MidReleaseError); errors.As(err, &mid); {
		r.Revision, r.Time = mid.Before, time.Time{}
		t.Plan = "This plan goes further back, because " + mid.Error() + ".\n"
		plan, err = undo.New(ctx, all.Store, r)
	}
	if err != nil {
		return err
	}
	scope := "-A"
	if q.Namespace != "" {
		scope = "-n " + shellquote.Word(q.Namespace)
	}
	if len(r.By) > 0 {
		scope += " --by=" + shellquote.Word(q.By)
	}
	flags := fmt.Sprintf(" --revision=%d%s", r.Revision, s.reader.SourceFlags("since"))
	commands := undoCommands{again: "keelson undo " + scope + flags, flags: flags}
	t.Moment = r.Time
	t.Plan += planPrinter{plan, commands, time.Now().UTC()}.String()
	if len(plan.Steps) > 0 {
		t.Command = commands.again
	}
	return nil
}
