// Package hints words the advice about stored data and cluster nodes, so that Raft, the drivers and the layers below them name no
// flag, command or manual page. They attach it themselves, because their errors are also logged, sent to other nodes and stored in
// raft/retired, where no caller could add it.
package hints

import (
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

// RepairCommand returns the command that repairs the database at path.
func RepairCommand(path string) string {
	return "keelson repair --data-dir=" + shellquote.Word(filepath.Dir(path))
}

// RepairAdvice is for files that do not fit together. A copy whose files were read at different
// moments looks exactly like a disk that has lost acknowledged writes, so neither may just start.
func RepairAdvice(path string) string {
	return "either the directory was copied while keelson was running, as by tar or rsync, or its files are damaged; to recover what is intact, run: " + RepairCommand(path)
}

// MissingFileAdvice is for a database whose WAL or journal is gone. A repair gives up its writes, so it comes last.
func MissingFileAdvice(path string) string {
	return "put the file back, or restore a backup that has those writes (docs/restore.md); otherwise run: " + RepairCommand(path)
}

// BumpCommand is RepairCommand for a loss that has left no trace in the files.
func BumpCommand(path string) string {
	return fmt.Sprintf("%s --bump-revision=%d", RepairCommand(path), bump.Restore)
}

// ReturnedKeys is for the records of a shared database that a compaction has left behind.
const ReturnedKeys = "do not restart any server yet, and follow docs/returned-keys.md"
