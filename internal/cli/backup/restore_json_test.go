package backup_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestRestoreAsJSON(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.start()
	s.swap("", "saved")
	file, saved := s.save(s.dir+"/saved.db"), s.revision
	s.swap("saved", "later")
	restore := s.restore + file
	reports(t, restore+" --dry-run", map[string]any{"changed": false, "source": file, "source_revision": saved, "revision": nil, "copy": nil})
	reports(t, restore+" --to="+s.dir+"/drill", map[string]any{"changed": true, "destination": s.dir + "/drill", "copy": nil})
	s.stop()
	shows(t, clitest.ExitUsage, restore+" -o json", "add --yes or --dry-run")

	got := reports(t, restore+" --yes", map[string]any{"changed": true, "destination": s.dir + "/data", "keys": 1})
	testaid.Must(t, clitest.ErrOf(os.Stat(fmt.Sprint(got["copy"]))))
	revision, _ := got["revision"].(float64)
	if int64(revision) <= s.revision || !strings.Contains(fmt.Sprint(got["notes"]), "Next: start keelson") {
		t.Errorf("after revision %d, the result is %v", s.revision, got)
	}
	s.revision = int64(revision)
	s.start()
	s.swap("saved", "restored")
}

func TestRejoinAsJSON(t *testing.T) {
	t.Parallel()
	data, _ := clitest.NewData(t)
	dir := testaid.ShortDir(t)
	clitest.MustRun(t, "snapshot", "save", dir+"/saved.db", "--data-dir="+data)
	node := strings.ReplaceAll("restore --data-dir=DIR/data --name=a ", "DIR", dir)
	rejoin := node + "--rejoin --join=unix://" + dir + "/b "
	reports(t, rejoin+"--yes", map[string]any{"changed": false})
	shows(t, clitest.ExitOK, node+strings.ReplaceAll("--yes DIR/saved.db --initial-cluster=a=unix://DIR/a,b=unix://DIR/b", "DIR", dir))

	reports(t, rejoin+"--dry-run", map[string]any{"changed": false, "copy": nil})
	got := reports(t, rejoin+"--yes", map[string]any{"changed": true, "destination": dir + "/data"})
	testaid.Must(t, clitest.ErrOf(os.Stat(fmt.Sprint(got["copy"]))))
	reports(t, rejoin+"--yes", map[string]any{"changed": false, "copy": nil})
}
