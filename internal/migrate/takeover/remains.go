package takeover

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/purge"
)

// AddRemains implements Endpoint.
func (f *file) AddRemains(ctx context.Context, left copies.Left, purges purge.List) {
	path, err := filepath.Abs(f.path)
	if err != nil {
		path = f.path
	}
	dir, name := filepath.Split(path)
	name = patternEscaper.Replace(name)
	for _, suffix := range []string{keptSuffix, lostSuffix + "*", newSuffix} {
		left.AddForeign(ctx, dir, name+suffix, purges)
	}
	left.AddOlder(dir, name+dirSuffix+oldSuffix+"*", "it has keelson's data from before an export to kine", purges)
}

var patternEscaper = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// AddRemains implements Endpoint.
func (e shared) AddRemains(ctx context.Context, left copies.Left, purges purge.List) {
	const place = "the table kine"
	const advice = "Empty it with TRUNCATE TABLE kine, or DELETE FROM kine. Do not drop it: it keeps kine locked out."
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	c, err := e.server.connect(ctx, false)
	var found purge.List
	if err == nil {
		found, err = c.purgedKeys(ctx, purges)
		err = errors.Join(err, c.db.Close())
	}
	if err != nil {
		left[place] = copies.Remains{Reason: "it cannot be read: " + err.Error(), Advice: "Fix the cause, and purge again."}
	} else if len(found) > 0 {
		left[place] = copies.Remains{Reason: "it has kine's data from before keelson took over", Of: found, Advice: advice}
	}
}

// AddRemains implements Endpoint.
func (memory) AddRemains(context.Context, copies.Left, purge.List) {}

// purgedKeys returns the purges whose keys have rows. It compares them here, since the column may have any collation.
func (t *table) purgedKeys(ctx context.Context, purges purge.List) (found purge.List, _ error) {
	if state, err := t.state(ctx); err != nil || state == missing {
		return nil, err
	}
	rows, err := t.db.QueryContext(ctx, "SELECT "+fencedName+" FROM kine")
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err returns the same error
	for pending := slices.Clone(purges); len(pending) > 0 && rows.Next(); {
		var key string
		if err := rows.Scan(&key); err != nil {
			return nil, err
		}
		pending = slices.DeleteFunc(pending, func(p purge.Purge) bool {
			has := p.Ranges.Has(key) && key != "compact_rev_key"
			if has {
				found = append(found, p)
			}
			return has
		})
	}
	return found, rows.Err()
}
