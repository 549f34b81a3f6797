package past

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/snapshot"
)

// Deleted calls fn for each selected key that no longer exists, range by range and in key
// order, with its newest version that keep accepts. lost counts the keys that have no such
// version because it was compacted.
func Deleted(ctx context.Context, r Reader, s Selection, keep func(*Version) bool, fn func(*Version) error) (lost int, err error) {
	s.Before = false
	gone := make(map[string]bool)
	if err := r.Versions(ctx, s, func(v *Version) error {
		if v.Deleted {
			gone[string(v.Key)] = true
		} else {
			delete(gone, string(v.Key))
		}
		return nil
	}); err != nil || len(gone) == 0 {
		return 0, err
	}
	// The first pass found the deleted keys, so the second needs to store only their values.
	type last struct {
		Version
		valueRef
	}
	found, values := make(map[string]last), &valueStore{tempDir: snapshot.Aside{}, budget: memoryBudget}
	defer func() { err = values.close(err) }()
	if err := r.Versions(ctx, s, func(v *Version) error {
		key := string(v.Key)
		if v.Deleted || !gone[key] || !keep(v) {
			return nil
		}
		values.drop(found[key].valueRef)
		value, err := values.put(v.Value)
		version := *v
		version.Key, version.Value = nil, nil // they are valid only now
		found[key] = last{version, value}
		return err
	}); err != nil {
		return 0, err
	}
	for _, key := range slices.SortedFunc(maps.Keys(found), s.compare) {
		v := found[key].Version
		v.Key = []byte(key)
		if v.Value, err = values.get(found[key].valueRef); err != nil {
			return 0, err
		}
		if err := fn(&v); err != nil {
			return 0, err
		}
	}
	return len(gone) - len(found), nil
}

// compare orders keys by their ranges.
func (s Selection) compare(a, b string) int {
	i, _ := s.find([]byte(a))
	j, _ := s.find([]byte(b))
	return cmp.Or(cmp.Compare(i, j), cmp.Compare(a, b))
}
