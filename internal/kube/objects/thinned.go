package objects

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/pkg/past"
)

// Thinned has the titles of the objects whose state at a revision is unknown, by key.
type Thinned map[string]string

// Add adds a version if it was thinned out, and reports whether it was.
func (t Thinned) Add(o *Store, v *past.Version) bool {
	if v.Thinned > 0 {
		t[string(v.Key)] = o.ParseKey(v).FullTitle()
	}
	return v.Thinned > 0
}

// Err names the objects, if there are any.
func (t Thinned) Err() error {
	const most = 10
	var errs []error
	for _, title := range slices.Sorted(maps.Values(t))[:min(len(t), most)] {
		errs = append(errs, fmt.Errorf("%s is left out: %w", title, past.ErrThinned))
	}
	if len(t) > most {
		errs = append(errs, fmt.Errorf("so are %d more", len(t)-most))
	}
	if errs == nil {
		return nil
	}
	return fmt.Errorf("%w; keelson log lists the remaining versions, and a continuous backup has all (--from)", errors.Join(errs...))
}
