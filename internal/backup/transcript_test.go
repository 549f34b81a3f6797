package backup_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestSnapshotCommands records what save, status and restore print.
func TestSnapshotCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newShippedStore(t, dir+"/log")
	s.TwoDays()
	keyFile := strings.TrimPrefix(s.Identity, "--backup-identity-file=")
	expand := strings.NewReplacer("DIR", dir, "DATA", s.Dir, "SERVER", s.Endpoint, "KEY", keyFile)
	shorten := strings.NewReplacer(dir, "DIR", s.Dir, "DATA", s.Endpoint, "SERVER", keyFile, "KEY")
	var text strings.Builder
	run := func(lines string) {
		for line := range strings.SplitSeq(strings.TrimSpace(lines), "\n") {
			out, errs, code := clitest.Run(t, nil, strings.Fields(expand.Replace(line))...)
			fmt.Fprintf(&text, "$ keelson %s\n", strings.TrimSpace(line))
			for note := range strings.Lines(errs) {
				if !progress.MatchString(note) {
					text.WriteString("! " + stable(shorten.Replace(note)))
				}
			}
			fmt.Fprintf(&text, "%sexit code %d\n\n", stable(shorten.Replace(out)), code)
		}
	}
	testaid.Must(t, os.Mkdir(dir+"/daily", 0o700))
	testaid.Must(t, os.WriteFile(dir+"/sealed.db.age", []byte(agekey.Magic+"v1\n"), 0o600))
	run(`
		snapshot save DIR/a.db --endpoints=SERVER
		snapshot save DIR/a.db --endpoints=SERVER
		snapshot save DIR/a.db --endpoints=SERVER --offline
		snapshot save DIR/missing/a.db --endpoints=SERVER
		snapshot save DATA/keelson.db --endpoints=SERVER --force`)
	s.Stop()
	run(`
		snapshot save DIR/daily/keelson-00000000000000aa-7-20260104T000000Z.db --data-dir=DATA
		snapshot status DIR/daily
		snapshot status DIR/daily -w table
		snapshot status DIR/daily -w fields
		snapshot status DIR/daily -w json
		snapshot status DIR/log
		snapshot status DIR/sealed.db.age
		import --from=DIR/sealed.db.age --dry-run
		snapshot status DIR/log --backup-identity-file=DIR/a.db
		snapshot restore DIR/a.db --data-dir=DIR/one --dry-run
		snapshot restore DIR/daily --data-dir=DIR/one --bump-revision=100 --mark-compacted
		snapshot restore DIR/a.db --data-dir=DIR/one
		snapshot restore DIR/a.db --data-dir=DIR/one --dry-run
		snapshot restore DIR/a.db --data-dir=DIR/one --force --without-auth
		snapshot restore DIR/a.db --data-dir=DIR/two --revision=3
		snapshot restore DIR/daily --data-dir=DIR/two --revision=3
		snapshot restore DIR/daily --data-dir=DIR/two --at=2026-01-02T00:00:00Z
		snapshot restore DIR/log --data-dir=DIR/two --at=noon
		log --from=DIR/log --since=noon
		diff --from=DIR/log --to-at=noon
		snapshot restore DIR/log --data-dir=DIR/two
		snapshot restore DIR/log --data-dir=DIR/two --backup-identity-file=KEY --timeline=9
		snapshot restore DIR/log --data-dir=DIR/two --backup-identity-file=KEY --revision=99
		snapshot restore DIR/log --data-dir=DIR/two --backup-identity-file=KEY --at=2026-01-01T10:30:00Z
		snapshot restore DIR/log --data-dir=DIR/two --backup-identity-file=KEY --force --dry-run
		snapshot restore DIR/log --data-dir=DIR/one --backup-identity-file=KEY --force
		snapshot restore DIR/log --data-dir=DIR/a --backup-identity-file=KEY --name=a --initial-cluster=a=unix:///a,b=unix:///b --dry-run
		snapshot restore DIR/log --data-dir=DIR/a --backup-identity-file=KEY --name=a --initial-cluster=a=unix:///a,b=unix:///b
		snapshot restore DIR/log --data-dir=DIR/b --backup-identity-file=KEY --name=a --initial-cluster=a=unix:///a,b=unix:///b`)
	testaid.Transcript(t, text.String())
}

var (
	progress     = regexp.MustCompile(`^keelson: (waiting for|saving:|reading:|checking:|restoring:|verifying) `) // only on a busy machine
	localTime    = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:]{8}[-+][\d:]{5}`)
	varying      = regexp.MustCompile(`\b[1-9]\d{10,}|(?m)[\d.]+m?s$|t\d{8}-full-[\w-]+|\S+ \([^()]+, lineage \w+\)`) // bumps, durations, full copies, origins
	timelineSize = regexp.MustCompile(`[\d.]+ kB true`)
)

// stable removes what depends on the clock, the time zone and chance.
func stable(text string) string {
	if strings.HasPrefix(text, "TIMELINE") {
		text = timelineSize.ReplaceAllString(regexp.MustCompile(` +`).ReplaceAllString(text, " "), "… true")
	}
	return localTime.ReplaceAllStringFunc(varying.ReplaceAllString(text, "…"), func(local string) string {
		at, _ := time.Parse(time.RFC3339, local)
		return at.UTC().Format(time.RFC3339)
	})
}
