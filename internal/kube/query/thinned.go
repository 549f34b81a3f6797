package query

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
)

// Thinned says why the state of objects at a revision is unknown, by key.
type Thinned map[string]error

// Add adds a version if it was thinned out or purged, and reports whether it was.
func (t Thinned) Add(o *Store, v *past.Version) bool {
	if v.Thinned > 0 {
		t[string(v.Key)] = fmt.Errorf("%s is left out: %w", o.ParseKey(v).FullTitle(), v.Missing())
	}
	return v.Thinned > 0
}

// Err names the objects, if there are any.
func (t Thinned) Err() error {
	const most = 10
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(t))[:min(len(t), most)] {
		errs = append(errs, t[key])
	}
	if len(t) > most {
		errs = append(errs, fmt.Errorf("so are %d more", len(t)-most))
	}
	err := errors.Join(errs...)
	if !errors.Is(err, past.ErrThinned) {
		return err
	}
	return fmt.Errorf("%w; keelson log lists the remaining versions, and a continuous backup has all (--from)", err)
}
