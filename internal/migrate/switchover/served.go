package switchover

import (
	"context"
	"fmt"
	"strconv"
)

// noteServed records the API's revision. Settings can mislead, as when they were edited after the start,
// but files that lack this revision are certainly not the datastore.
func (p *Plan) noteServed(ctx context.Context) error {
	list, err := p.get(ctx, "/api/v1/nodes?limit=1")
	if err != nil {
		return err
	}
	metadata, _ := list["metadata"].(map[string]any)
	p.Served, _ = strconv.ParseInt(fmt.Sprint(metadata["resourceVersion"]), 10, 64) // the API does not promise a number
	// The import checks again, so this can skip files that are locked.
	if readable := !p.Etcd || p.checkEtcdStopped() == nil; readable {
		if old, err := p.OldState(ctx, p.Old); err == nil {
			return p.checkServed(old.Revision)
		}
	}
	return nil
}

func (p *Plan) checkServed(revision int64) error {
	if revision < p.Served {
		return ErrLayout.Errorf("%s is stale: it ends at revision %d, but the API has served revision %d", p.Old, revision, p.Served)
	}
	return nil
}
