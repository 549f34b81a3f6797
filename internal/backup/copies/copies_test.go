package copies

import (
	"errors"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/purge"
)

func TestPending(t *testing.T) {
	purges := purge.List{{Time: time.Unix(10, 0), Revision: 99}, {Time: time.Unix(20, 0), Revision: 199}}
	for name, c := range map[string]struct {
		date, revision int64
		want           int
		err            error
	}{
		"older":                     {5, 50, 2, nil},
		"older, of higher revision": {5, 900, 2, nil},
		"purged once":               {10, 50, 1, nil},
		"done":                      {20, 50, 0, nil},
		"of the purged data":        {30, 200, 0, nil},
		"of a node that missed it":  {30, 199, 0, errNewer},
	} {
		if got, err := pending(purges, time.Unix(c.date, 0), c.revision); len(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %d purges, %v", name, len(got), err)
		}
	}
}
