package sqllog

import (
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// HistoryRemains is the warning for an import that could not delete the history of the old data.
// It does so after its commit, since the table is optional and may be large.
const HistoryRemains = "the retained history of the replaced data, if any, was not deleted" + hints.DeleteHistory

// UnnamedDatabase returns the warning for an import whose URL names no database.
func UnnamedDatabase(used string) string {
	return "the URL names no database, so the data goes into " + used + "; " + hints.KineMode + " would use kubernetes instead, so name that database if you run it"
}

// ReloadAdvice is for tables that keelson cannot read without a missing one.
const ReloadAdvice = "load a whole dump, or restore a snapshot into a new schema or database"

var errNoTable = advice.Hint(errors.New("one of keelson's tables is missing"), hints.CheckTables)

// ExplainNoTable adds advice to a database's error for a missing table, once.
func ExplainNoTable(err error) error {
	if errors.Is(err, errNoTable) {
		return err
	}
	return fmt.Errorf("%w; %w", err, errNoTable)
}

// cannotCreate explains the failure to add a table that older data lacks.
func cannotCreate(table string, err error) error {
	return fmt.Errorf("cannot create the table %s (keelson_%[1]s on MySQL): "+
		"start keelson once as a user who may create tables, then grant the rights again: %w", table, err)
}

// PowerCutWarning returns the warning for a setting, given as name=value, that makes the
// server's files unsafe.
func PowerCutWarning(setting string) string {
	return "the database runs with " + setting + ": a power cut may lose acknowledged writes or damage the data"
}

// ReadOnlyWarning is for a check, which also works on a replica.
const ReadOnlyWarning = "the database is read-only for this user, so servers cannot use it; a replica may lack the newest writes"

// UnsafeTables explains the result of SQL.Unsafe.
func UnsafeTables(alter string) error {
	return advice.Hint(errors.New("a crash or a failover would lose the rows of some of keelson's tables"), ": run %s", alter)
}

const handedBack = hints.Export + " has handed this data back to kine, so it is stale"

var errRetired = advice.Hint(eventlog.Sentinel(handedBack, eventlog.ErrFailed), hints.TakeOverAgain)

// ErrRetiredSource means that a command tried to read retired data.
var ErrRetiredSource = advice.Hint(errors.New(handedBack), ": to read the current data, name it as kine:ENDPOINT")

const emptyBesideKine = "serving an EMPTY store although this database has data in kine's table" + hints.UseKineData
