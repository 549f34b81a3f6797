package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// kine's users separate clusters with search_path. keelson names the schema in every statement,
// so such URLs would all lead to the default schema.

const searchPathIgnored = "search_path does not select keelson's schema, so all clusters whose URLs differ only in search_path share the data in schema " + defaultSchema

var (
	errSearchPath = fmt.Errorf("%w: %s. If "+hints.KineMode+" uses this URL, and kine's table is in a schema S other than public, add schema=keelson_S. "+
		"Otherwise add schema=NAME to the URL, with a different name for each cluster", ErrURL, searchPathIgnored)
	errSearchPathImport = fmt.Errorf("nothing was changed: %w, or schema=%s if you mean that schema", errSearchPath, defaultSchema)

	searchPathOption = regexp.MustCompile(`(?i)search[_-]path=(\S*)`)
)

// setsSearchPath reports whether the startup parameters put another schema than the default first.
func setsSearchPath(params map[string]string) bool {
	for name, value := range params {
		if name != "options" && !strings.EqualFold(name, "search_path") {
			continue
		}
		for _, match := range searchPathOption.FindAllStringSubmatch(name+"="+value, -1) {
			if first, _, _ := strings.Cut(match[1], ","); first != defaultSchema {
				return true
			}
		}
	}
	return false
}

// checkSearchPath refuses to create tables for an ambiguous URL. Existing ones may hold this
// cluster's data, so they only cause a warning, unless checkKine knows better.
func (l *Log) checkSearchPath(ctx context.Context) error {
	var version int
	err := l.try(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		if err = l.checkKine(ctx, c, false); err == nil && l.set.ambiguous {
			version, err = l.version(ctx, c)
		}
		return err
	})
	if err != nil || !l.set.ambiguous {
		return err
	}
	if version <= 0 {
		return errSearchPath
	}
	l.warnOfSearchPath()
	return nil
}

const searchPathWarning = "this data may belong to another cluster: " + searchPathIgnored + ". Add schema=" + defaultSchema +
	" to the URL of the cluster that owns the data, and a different schema=NAME to each of the others, which then start empty"

func (l *Log) warnOfSearchPath() {
	if l.set.ambiguous {
		l.set.monitor.Warn(l.logger, searchPathWarning)
	}
}

var errKineSchema = fmt.Errorf("%w: "+hints.KineMode+" stores this database's data in the schema", ErrURL)

// selectKine returns the schema of kine's table, whether a takeover has fenced the table, and
// whether the schema $1 would come first in the default search_path.
const selectKine = `SELECT nspname::text,
		EXISTS (SELECT 1 FROM pg_attribute WHERE attrelid = c.oid AND attname = '` + sqllog.KineFencedName + `'),
		current_user::text = $1 AND current_setting('search_path') LIKE '"$user"%' AND nspname::text <> $1
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass('kine')`

// kineTable describes the table kine that the session finds, wherever its search_path was set.
type kineTable struct {
	schema         string // empty if there is no such table
	fenced, hidden bool
}

func (l *Log) findKine(ctx context.Context, c *pgx.Conn) (k kineTable, err error) {
	if isCockroach(c) {
		return k, nil
	}
	if err = c.QueryRow(ctx, ownMark+selectKine, l.set.schema).Scan(&k.schema, &k.fenced, &k.hidden); errors.Is(err, pgx.ErrNoRows) {
		return k, nil
	}
	return k, err
}

// checkKine refuses a URL without a schema if keelson kine uses another schema than the default
// for it: the default one may be another cluster's. After an export to kine, it refuses only
// callers that write new data.
func (l *Log) checkKine(ctx context.Context, c *pgx.Conn, newData bool) error {
	if l.set.named {
		return nil
	}
	k, err := l.findKine(ctx, c)
	if err != nil || k.schema == "" || !k.fenced && !newData {
		return err
	}
	own := sqllog.KineSchema(k.schema)
	if !k.fenced || k.schema == "public" { // otherwise the data belongs there, even if it was lost
		var schemas int
		if err := c.QueryRow(ctx, ownMark+selectSchema, own).Scan(&schemas); err != nil || schemas == 0 {
			return err
		}
	}
	return fmt.Errorf("%w %[2]s: add schema=%[2]s to the URL, or schema=%[3]s if you mean that schema", errKineSchema, own, defaultSchema)
}

// checkNewSchema runs before the tables are created, in a database that kine may use.
func (l *Log) checkNewSchema(ctx context.Context, c *pgx.Conn) error {
	if err := l.checkKine(ctx, c, true); err != nil {
		return err
	}
	k, err := l.findKine(ctx, c)
	if k.hidden {
		l.logger.Warnf("the new schema %s has the name of the database user, so kine would create an EMPTY table there: "+
			"before you start kine again, add search_path=%s to kine's URL", l.set.schema, k.schema)
	}
	return err
}
