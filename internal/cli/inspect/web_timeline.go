package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/modify"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/web"
	"github.com/keelson-io/keelson/internal/web/webdata"
)

// Timeline implements web.History.
func (s *webSource) Timeline(ctx context.Context, q web.TimelineQuery) (t *web.Timeline, _ error) {
	now := time.Now().In(cmp.Or(q.Zone, time.UTC))
	since, until, err := parsePeriod(q.Since, q.Until, now)
	if err != nil {
		return nil, errors.New(advice.Detail(err, config.ErrUsage))
	}
	err = s.withReader(ctx, func(all *source.Reader) error {
		all.Namespace, all.AllNamespaces = q.Namespace, q.Namespace == ""
		what, err := all.Targets(ctx, nil)
		if err != nil {
			return err
		}
		selection := operations.Scope(all.Store, what, false)
		selection.Since, selection.Until = since, until
		if t, err = webdata.Timeline(ctx, all.Store, selection, writersOf(q)); err != nil || q.At+q.Revision+q.Operation == "" {
			return err
		}
		if err := s.addPlan(ctx, all, q, now, t); err != nil {
			t.Plan = "There is no plan: " + err.Error()
			if errors.Is(err, query.ErrNotStored) || errors.Is(err, past.ErrCompacted) {
				t.Plan += "\nIn a terminal, keelson undo also searches the server's backups."
			}
		}
		return nil
	})
	return t, err
}

func writersOf(q web.TimelineQuery) writers.Names {
	return strings.FieldsFunc(q.By, func(r rune) bool { return r == ',' })
}

func requestOf(ctx context.Context, all *source.Reader, q web.TimelineQuery, now time.Time) (r undo.Request, err error) {
	if q.At != "" {
		r.By = writersOf(q)
		if r.Time, err = cli.ParseTime(q.At, now); err == nil {
			r.Revision, err = all.ExactRevisionAt(ctx, r.Time)
		}
		return r, err
	}
	text := cmp.Or(q.Operation, q.Revision)
	revision, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil || revision <= 0:
		return r, fmt.Errorf("%q is not a revision", text)
	case q.Operation != "":
		return undo.Request{Operation: revision}, nil
	}
	return undo.Request{Revision: revision, By: writersOf(q)}, nil
}

// addPlan adds the plan for the selected moment or operation.
func (s *webSource) addPlan(ctx context.Context, all *source.Reader, q web.TimelineQuery, now time.Time, t *web.Timeline) error {
	if !s.live || all.Stale {
		return errors.New("undo needs the cluster's current state, from a running server")
	}
	r, err := requestOf(ctx, all, q, now)
	if err != nil {
		return err
	}
	plan, err := undo.New(ctx, all.Store, r)
	for mid := new(decide.MidReleaseError); errors.As(err, &mid) && r.Operation == 0; {
		r.Revision, r.Time = mid.Before, time.Time{}
		t.Plan = "This plan goes further back, because " + mid.Error() + "."
		plan, err = undo.New(ctx, all.Store, r)
	}
	if err != nil {
		return err
	}
	flags := fmt.Sprint(" --revision=", plan.Revision, s.reader.SourceFlags("since"))
	choice := flags
	if plan.Operation != nil {
		choice = fmt.Sprint(" --operation=", r.Operation, s.reader.SourceFlags("since"))
	} else if len(r.By) > 0 {
		choice = " --by=" + shellquote.Word(q.By) + flags
	}
	command := "keelson undo" + all.Scope() + choice
	t.Moment, t.OneOperation, t.Lines = plan.Time, plan.Operation != nil, modify.PlanLines(plan, command, flags, now)
	if len(plan.Steps) > 0 {
		t.Command = command
	}
	return nil
}
