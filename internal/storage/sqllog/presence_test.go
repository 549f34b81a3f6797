package sqllog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPresence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p presence
		want := func(absent bool, when string) {
			t.Helper()
			if p.wasAbsent() != absent {
				t.Errorf("%s: absent is %v", when, !absent)
			}
		}
		p.report()
		time.Sleep(absence)
		p.report()
		want(false, "with regular reports")
		time.Sleep(absence + time.Second)
		want(true, "with an overdue report")
		p.report()
		want(true, "after a late report")
		p.confirm()
		want(false, "once the history is confirmed")
	})
}
