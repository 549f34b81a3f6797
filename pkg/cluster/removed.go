package cluster

import (
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// checkRemoved refuses the start of a node that has learned of its removal. Its own list may
// still have it, and so it could form a majority with other removed nodes.
func checkRemoved(dir string) error {
	if !layout.Inspect(dir).Removed {
		return nil
	}
	return fmt.Errorf("%w. If the rest of the cluster is lost for good, run keelson join --recover here, or use --force-new-cluster. "+
		"If a recovery has removed this node by mistake, stop the recovered node and keep its data, "+
		"delete %s on each removed node, and start them", raftlog.ErrRemoved, filepath.Join(dir, layout.Removed))
}
