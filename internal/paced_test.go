package internal

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// unpaced has the functions that open a file for writing without a paced.Writer, by their reason.
var unpaced = map[string][]string{
	"the file is small, or grows slowly": {
		"internal/backup/continuous/seed.go Save",
		"internal/base/startup/files.go open",
		"internal/cli/migrate/machine.go timeSync",
		"internal/cli/migrate/settings.go checkBucket",
		"internal/cluster/memberfile/recovery.go NewRequest",
		"internal/migrate/takeover/file.go acquire",
		"internal/storage/objstore/directory.go Try",
		"internal/storage/repair/install.go lock",
		"internal/backup/scheduled/origin.go mark",
		"internal/config/log.go openLogFile",
		"internal/storage/datadir/term.go Term",
		"pkg/drivers/sqlite/lock.go openLocked",
		"pkg/drivers/sqlite/lock.go replaceLock",
		"pkg/drivers/sqlite/receipt.go open",
		"pkg/drivers/sqlite/schema.go createPart",
		"internal/base/durable/work.go NewWork",
		"internal/base/durable/work.go clearOne",
		"internal/storage/space/space.go Exhausted",
	},
	"the file is part of the log": {
		"pkg/drivers/sqlite/journal.go open",
		"pkg/drivers/sqlite/mark.go noteMark",
		"pkg/drivers/sqlite/mark.go writeMark",
		"pkg/drivers/sqlite/spillfile.go createSpill",
		"pkg/drivers/sqlite/spillfile.go loadSpill",
		"pkg/raftlog/disk.go cutTorn",
	},
	"another function paces the writes": {
		"internal/backup/copies/copies.go rewriteSnapshot",
		"internal/backup/savefile/savefile.go Write",
		"internal/cli/backup/snapshot_save.go writeData",
		"internal/cli/transfer/export.go exportToFile",
		"internal/cli/transfer/tenant.go backup",
		"internal/snapshot/aside.go File",
		"internal/storage/space/file.go allocate",
	},
	"SQLite writes the file while no server runs":                        {"internal/migrate/takeover/file.go replace"},
	"checkpoints wait for these writes, and the file is soon gone again": {"pkg/drivers/sqlite/copy.go Rest"},
}

// TestLargeFilesArePaced: a large file that is written at full speed stalls every commit on its disk.
func TestLargeFilesArePaced(t *testing.T) {
	product := regexp.MustCompile(`^(pkg|internal)/`)
	exempt := regexp.MustCompile(`_test\.go$|test/|/(ci|testaid|faultvfs|demo|generate|site)/`)
	opens := regexp.MustCompile(`\bos\.(Create|CreateTemp|CopyFS)\(|\b((os|root|to)\.OpenFile|WriteFile)\(|` +
		`savefile\.Write\(|([aA]side(\{.*\})?|[tT]empDir)\.File\(`)
	name := regexp.MustCompile(`^(?:\([^)]*\) )?(\w+)`)
	listed := slices.Concat(slices.Collect(maps.Values(unpaced))...)
	var found []string
	for path, text := range filesNamed(t, ".go") {
		if !product.MatchString(path) || exempt.MatchString(path) {
			continue
		}
		for _, function := range strings.Split(text, "\nfunc ")[1:] {
			if opens.MatchString(function) && !strings.Contains(function, "paced.NewWriter(") {
				found = append(found, path+" "+name.FindStringSubmatch(function)[1])
			}
		}
	}
	for _, function := range found {
		if !slices.Contains(listed, function) {
			t.Errorf("%s: write through paced.NewWriter or durable.Write, or add it to unpaced", function)
		}
	}
	for _, function := range listed {
		if !slices.Contains(found, function) {
			t.Errorf("remove %s from unpaced", function)
		}
	}
}
