package query

import (
	"cmp"
	"context"

	"github.com/keelson-io/keelson/internal/history/past"
)

// PurgePlan says what a purge would remove.
type PurgePlan struct {
	Ranges     []past.Range
	Objects    map[string]PurgedObject // by title
	Unknown    []string                // the targets without a visible version; files may still have one
	Unreadable []string                // the targets that the user may not read
}

// PurgedObject is an object in a PurgePlan.
type PurgedObject struct {
	Past     int // the versions that lose their values
	Exists   bool
	Key      string
	Revision int64 // of its last version
}

// PlanPurge counts the past versions of the targets.
func (o *Store) PlanPurge(ctx context.Context, what Targets) (*PurgePlan, error) {
	plan := &PurgePlan{Objects: make(map[string]PurgedObject)}
	for _, t := range what {
		found, err := o.countPast(ctx, t)
		if err != nil && (!Denied(err) || t.Match != nil) { // a purge needs no read permission
			return nil, err
		}
		name := cmp.Or(t.Label, describeRanges(t.Range))
		switch {
		case len(found) > 0:
		case t.Match != nil:
			return nil, ErrNotStored.Errorf("not found: %s", cmp.Or(t.Label, "objects in the namespace "+o.Namespace))
		case Denied(err):
			plan.Unreadable = append(plan.Unreadable, name)
		default:
			plan.Unknown = append(plan.Unknown, name)
		}
		if t.Match == nil {
			plan.Ranges = append(plan.Ranges, t.Range)
		}
		for key, object := range found {
			plan.Objects[o.ParseKey(&past.Version{Key: []byte(key)}).FullTitle()] = object
			if t.Match != nil {
				plan.Ranges = append(plan.Ranges, past.Key(key))
			}
		}
	}
	return plan, nil
}

func (o *Store) countPast(ctx context.Context, t Target) (map[string]PurgedObject, error) {
	found, hadValue := make(map[string]PurgedObject), make(map[string]bool)
	s := Targets{t}.Selection()
	s.Pick = past.PickIndex
	return found, o.Versions(ctx, s, func(v *past.Version) error {
		key := string(v.Key)
		object := found[key]
		if hadValue[key] {
			object.Past++
		}
		object.Exists, object.Key, object.Revision = !v.Deleted, key, v.Revision
		found[key], hadValue[key] = object, !v.Deleted && v.Thinned == 0
		return nil
	})
}
