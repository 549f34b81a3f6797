package takeover

import (
	"errors"
	"fmt"
	"os"

	"github.com/keelson-io/keelson/internal/base/shellquote"
)

// Messages that files and database servers have in common.
const (
	alreadyKines = "kine's table is current already; nothing was changed. To export other data, name its source with --from"
	onlyKine     = "keelson has no data there, only kine does, so nothing was exported: name a source with --from, such as the destination of keelson import"
	unfencedOnly = "keelson has no newer data there; kine can use its table again"
	wouldUnfence = "keelson has no newer data there; the export would let kine use its table again"
	wouldReplace = "there is data at the destination; --force replaces it permanently"
	noData       = "neither kine nor keelson has data there: check the endpoint, or name a source with --from"
)

// unfinished is the advice after an export has failed with kine's table marked as current.
const unfinished = "; the export is unfinished, so run it again: keelson kine would now import kine's table, which has no older history"

// refusal explains a situation that needs the operator. It returns nil for the others.
func (f *file) refusal(s fileStatus) error {
	const (
		choose = ", but keelson has data in %s. To keep keelson's data, run keelson export --force --to=%s. To discard it, move that directory away"
		lost   = "keelson has taken over from kine here, but %s has no data: restore it"
	)
	switch s.situation() {
	case conflict:
		return refusef("%s is a database of kine again"+choose, f.path, f.dir(), shellquote.Word("kine:"+f.path))
	case fileLost:
		return refusef("%s was removed or emptied"+choose, f.path, f.dir(), shellquote.Word("kine:"+f.path))
	case dataLost:
		if _, err := os.Stat(f.path + keptSuffix); errors.Is(err, os.ErrNotExist) {
			return refusef(lost, f.dir())
		}
		return refusef(lost+". To use kine's stale data (kine itself needs an export afterwards) and lose all later writes, run mv %s %s",
			f.dir(), shellquote.Path(f.path+keptSuffix), shellquote.Path(f.path))
	default:
		return nil
	}
}

func (f *file) undetectable() error {
	return refusef("with %s, keelson cannot detect or lock out a running kine, whose writes would be lost: "+
		"first stop every kine that uses %s, and then remove that parameter from the endpoint", f.foreignLocks, f.path)
}

// refusal explains a situation that needs the operator.
func (c *connection) refusal(found situation, s status) error {
	switch found {
	case dataLost:
		return refusef("keelson has taken over from kine here, but its data is missing, and kine's table is stale: restore keelson's data. "+
			"If the database user has changed, try the former one first. "+
			"To use the stale table and lose all later writes, run this in the database: %s", c.setSupersedes(0))
	case tableAlone:
		return refusef("kine's table was copied after keelson had taken over, so it is stale, and keelson's data is missing: restore the whole database. " +
			"To use the stale table and lose all later writes, run keelson export --force --to=kine:ENDPOINT")
	case tableLost:
		return refusef("the data was handed back to kine, but kine's table is missing or empty: restore it. " +
			"To use keelson's stale data and lose all later writes, run keelson export --force --to=kine:ENDPOINT")
	default: // conflict
		return refusef("kine's table and keelson both have data, and either may have writes that the other lacks. "+
			"To keep keelson's data, stop kine and run keelson export --force --to=kine:ENDPOINT. "+
			"To keep kine's, run this in the database: %s", c.setSupersedes(s.position))
	}
}

func (c *connection) hidden() string {
	return fmt.Sprintf("the schema %[1]q hides the table public.kine from the database user %[1]q, so kine may use another, EMPTY table. "+
		"If public.kine is this cluster's, set search_path=public in the endpoint, also for kine. Otherwise set search_path=%[2]s", c.hiding, inSearchPath(c.hiding))
}

func strayError(stray bool, own string) error {
	if !stray {
		return nil
	}
	return refusef("the schema keelson has a store, but this endpoint uses the schema %[1]s and would start EMPTY. "+
		"If that is this cluster's data, restore it again with schema=%[1]s in the URL. For a new cluster, run this as its database user: CREATE SCHEMA %[1]q", own)
}
