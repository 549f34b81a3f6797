package query

import (
	"context"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
)

// Users returns the known users of the selected versions, by revision. It reads nothing without an audit log.
func (o *Store) Users(ctx context.Context, s past.Selection) (map[int64]audit.User, error) {
	users := make(map[int64]audit.User)
	if o.Audit == nil {
		return users, nil
	}
	s.Pick = past.PickActivity
	_, err := o.Log(ctx, s, true, func(lines []*LogLine) error {
		for _, l := range lines {
			users[l.Revision] = l.User
		}
		return nil
	})
	return users, err
}

// nameUsers sets the users of the lines that stand for one write at a known time.
func (o *Store) nameUsers(ctx context.Context, lines []*LogLine) error {
	if o.Audit == nil {
		return nil
	}
	var asked []*LogLine
	var writes []audit.Write
	for _, l := range lines {
		e := o.ParseKey(&past.Version{Key: []byte(l.key)})
		if e.Resource.Name == "" || l.Time == "" || l.Thinned+l.Since > 0 || l.Change == logOldest {
			continue
		}
		asked = append(asked, l)
		writes = append(writes, audit.Write{
			Object: audit.Object{Group: e.Resource.Group, Resource: e.Resource.Name, Namespace: e.Namespace, Name: e.Name},
			Effect: l.effect(), Managers: l.By, Second: ParseTime(l.Time), Exact: len(l.By) > 0 && !l.brief || l.Change == logDeleting,
		})
	}
	users, err := o.Audit.Users(ctx, writes)
	for i, user := range users {
		asked[i].User = user
	}
	return err
}

func (l *LogLine) effect() audit.Effect {
	switch {
	case l.Change == logDeleted && l.Ties.Terminating:
		return audit.Finalized
	case l.Event() == writers.Deleted, l.brief && l.Ties.Terminating && len(l.By) == 0:
		return audit.Deleted
	case l.Event() == writers.Created:
		return audit.Created
	case len(l.Fields) > 0 && !l.IsEdit():
		return audit.StatusUpdated
	}
	return audit.Edited
}
