package jobs

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
)

func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, logged := logrustest.NewNullLogger()
		m := NewMonitor(logrus.NewEntry(logger))
		ctx, cause := m.Context(t.Context()), errors.New("denied")
		fail := func(ctx context.Context, job Job, times int, pause time.Duration) {
			for range times {
				time.Sleep(pause)
				Report(ctx, job, cause)
			}
		}
		want := func(when string, healthy, ready bool, lines int) {
			t.Helper()
			if (m.Check(false) == nil) != healthy || (m.Check(true) == nil) != ready || len(logged.AllEntries()) != lines {
				t.Fatalf("%s: health %v, readiness %v, %d log lines", when, m.Check(false), m.Check(true), len(logged.AllEntries()))
			}
		}
		fail(ctx, LeaseClaim, 10, time.Second)
		want("within the grace period", true, true, 0)
		fail(ctx, LeaseClaim, 40, time.Second)
		want("after it", false, false, 1)
		fail(ctx, LeaseClaim, 40, time.Second)
		want("a minute later", false, false, 2)
		Report(ctx, LeaseClaim, nil)
		want("after a success", true, true, 3)

		fail(ctx, History, 2, 5*time.Minute)
		time.Sleep(6 * time.Minute)
		want("between the attempts of a rare job", false, true, 4)
		time.Sleep(6 * time.Minute)
		want("when the job no longer runs", true, true, 4)
		fail(ctx, History, 3, time.Hour)
		want("after isolated failures", true, true, 4)

		ended, cancel := context.WithCancel(ctx)
		cancel()
		fail(ended, Follow, 30, time.Second)
		want("during a shutdown", true, true, 4)
	})
}

func TestJobsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, job := range monitored {
		if !strings.Contains(string(page), "`"+string(job)+"`") {
			t.Errorf("docs/monitoring.md lacks %s", job)
		}
	}
}
