package postgres

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
)

// kine's users separate clusters with search_path. keelson names the schema in every statement,
// so such URLs would all lead to the default schema.

const searchPathIgnored = "search_path does not select keelson's schema, so all clusters whose URLs differ only in search_path share the data in schema " + DefaultSchema

var (
	errSearchPath       = fmt.Errorf("%w: %s: add schema=NAME to the URL, with a different name for each cluster", ErrURL, searchPathIgnored)
	errSearchPathImport = fmt.Errorf("nothing was changed: %w, or schema=%s if you mean that schema", errSearchPath, DefaultSchema)

	searchPathOption = regexp.MustCompile(`(?i)search[_-]path=(\S*)`)
)

// setsSearchPath reports whether the startup parameters put another schema than the default first.
func setsSearchPath(params map[string]string) bool {
	for name, value := range params {
		if name != "options" && !strings.EqualFold(name, "search_path") {
			continue
		}
		for _, match := range searchPathOption.FindAllStringSubmatch(name+"="+value, -1) {
			if first, _, _ := strings.Cut(match[1], ","); first != DefaultSchema {
				return true
			}
		}
	}
	return false
}

// checkSearchPath refuses to create tables for an ambiguous URL. Existing ones may hold this
// cluster's data, so they only cause a warning.
func (l *Log) checkSearchPath(ctx context.Context) error {
	if !l.set.ambiguous {
		return nil
	}
	var version int
	if err := l.try(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		version, err = l.version(ctx, c)
		return err
	}); err != nil {
		return err
	}
	if version <= 0 {
		return errSearchPath
	}
	l.warnOfSearchPath()
	return nil
}

func (l *Log) warnOfSearchPath() {
	if l.set.ambiguous {
		l.logger.Warn("this data may belong to another cluster: " + searchPathIgnored + ". Add schema=" + DefaultSchema +
			" to the URL of the cluster that owns the data, and a different schema=NAME to each of the others, which then start empty")
	}
}
