package jobs

import (
	"context"
	"errors"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
)

func TestDisabledActions(t *testing.T) {
	for names, want := range map[string]string{
		"":                            "",
		"none":                        "",
		"slow_leader":                 "slow_leader",
		"Slow-Leader, rejoin,rejoin,": "rejoin, slow_leader",
		"rejoin,all":                  Join(switchable),
		"slow":                        "refused",
		"lease_expiry":                "refused", // a job, but not an action
	} {
		a, err := NewActions(strings.Split(names, ","))
		if err != nil {
			if want != "refused" || !strings.Contains(err.Error(), Join(switchable)) {
				t.Errorf("%q: %v", names, err)
			}
			continue
		}
		if got := Join(a.Disabled()); got != want {
			t.Errorf("%q turns off %q, want %q", names, got, want)
		}
		for _, action := range switchable {
			if a.Allowed(action) == strings.Contains(want, string(action)) {
				t.Errorf("%q: %s is allowed: %v", names, action, a.Allowed(action))
			}
		}
	}
}

func TestActionsAreRecorded(t *testing.T) {
	logger, logged := logrustest.NewNullLogger()
	log := logrus.NewEntry(logger)
	a, _ := NewActions(nil)
	a.Took(SlowLeader, log, "first")
	a.Took(Rejoin, log, "second")
	a.Took(SlowLeader, log, "third")
	if got := a.Latest(); len(got) != 2 || got[0].Evidence != "third" || got[1].Action != Rejoin {
		t.Errorf("the latest are %v", got)
	}
	if last := logged.LastEntry(); len(logged.Entries) != 3 || last.Message != "third" || last.Data["action"] != SlowLeader {
		t.Errorf("%d lines, the last of which is %v", len(logged.Entries), last)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(a.Collector())
	families, _ := registry.Gather()
	counts := map[Job]float64{}
	for _, m := range families[0].GetMetric() {
		counts[Job(m.GetLabel()[0].GetValue())] = m.GetCounter().GetValue()
	}
	if len(counts) != len(switchable) || counts[SlowLeader] != 2 || counts[Rejoin] != 1 {
		t.Errorf("the counts are %v", counts)
	}
}

func TestGroup(t *testing.T) {
	broken, failures, started := errors.New("broken"), make(chan error, 1), make(chan context.Context)
	g := Start(t.Context(), func(err error) { failures <- err },
		Loop(Vacuum, func(ctx context.Context) {
			started <- ctx
			<-ctx.Done()
		}),
		Fallible(Write, func(context.Context) error { return broken }),
		Loop(Poll, func(context.Context) { t.Error("an unwanted task runs") }).If(false),
	)
	ctx := <-started
	if err := <-failures; !errors.Is(err, broken) || ctx.Err() != nil {
		t.Errorf("the failure is %v, and the other task's context has %v", err, ctx.Err())
	}
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1)
	if !strings.Contains(profile.String(), `"job":"vacuum"`) {
		t.Error("no goroutine has the task's label")
	}
	if err := g.Stop(); !errors.Is(err, broken) {
		t.Errorf("Stop returns %v", err)
	}
}
