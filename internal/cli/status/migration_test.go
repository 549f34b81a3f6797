package status

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestStatusOfUnfinishedMigration(t *testing.T) {
	for journal, want := range map[string]string{
		`{"OnKeelson":true,"Unfinished":true}`: "A migration on this machine has not finished",
		`{"OnKeelson":true}`:                   "~migrat",
		`{`:                                    "Cannot check whether keelson migrate has finished",
	} {
		r := &health.Report{Verdict: health.OK}
		addMigration(t.Context(), r, fstest.MapFS{switchover.JournalFile[1:]: {Data: []byte(journal)}})
		if !testaid.Shows(t, r.Text(), want) || (r.Verdict == health.Unhealthy) != strings.Contains(journal, "Unfinished") {
			t.Errorf("%s: %s\n%s", journal, r.Verdict, r.Text())
		}
	}
}
