package layout

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// Marker is the content of NodeMarker, which says that a database must not be used without its Raft log.
// Without it, a node that has lost the directory Raft would look like a single server. Older versions ignore it.
type Marker string

// These sentences are a stored format.
const (
	// Shared means that the node has, or has had, other members.
	Shared Marker = "This database belongs to a cluster. keelson does not use it without the directory raft.\n"

	// Solo means that the only member of a cluster is running, so its database may lag behind its Raft log.
	// The node removes the marker when it stops with a complete database.
	Solo Marker = "This database may lack the newest writes. keelson does not use it without the directory raft.\n"

	// Restoring makes Check fail until the marker is replaced or removed.
	Restoring Marker = "The restore of this cluster node has not finished. Run it again.\n"
)

func readMarker(dir string) (Marker, error) {
	text, err := os.ReadFile(filepath.Join(dir, NodeMarker))
	return Marker(text), err
}

// Write puts the marker into dir. Solo never replaces Shared.
func (m Marker) Write(dir string) error {
	if old, _ := readMarker(dir); m != Restoring && (old == m || old == Shared) {
		return nil
	}
	return durable.Write(filepath.Join(dir, NodeMarker), []byte(m))
}

// ErrRestoring means that the restore of a node was interrupted.
var ErrRestoring = fmt.Errorf("%w: a restore into this directory was interrupted: run it again", eventlog.ErrCorrupt)

// ErrImporting means that an import was interrupted, and has left no database.
var ErrImporting = advice.Hint(fmt.Errorf("%w: an import or restore into this directory was cut off", eventlog.ErrCorrupt), ": run it again")

// Check returns an eventlog.ErrCorrupt if the database in dir must not be used. hasRaft says
// whether dir has a node's identity.
func Check(dir string, hasRaft bool) error {
	marker, err := readMarker(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case marker == Restoring:
		return ErrRestoring
	case hasRaft || lacksDatabase(dir):
		return nil
	case marker == Solo:
		return hints.LostOnlyRaft.Errorf("%w: the database in %s belongs to a cluster of one that did not stop normally, so its newest writes may be only in the Raft log, but %s is missing",
			eventlog.ErrCorrupt, dir, filepath.Join(dir, Raft, Identity))
	}
	return hints.LostRaft.Errorf("%w: the database in %s belongs to a cluster, but %s is missing, and on its own it would diverge from the other nodes",
		eventlog.ErrCorrupt, dir, filepath.Join(dir, Raft, Identity))
}

// Unmark removes the marker, if there is one.
func Unmark(dir string) error {
	err := os.Remove(filepath.Join(dir, NodeMarker))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, durable.Sync(dir))
}

// UnmarkStale removes a marker that has outlived its database, before a new database is made.
func UnmarkStale(dir string) error {
	if m, _ := readMarker(dir); m != Shared && m != Solo || !lacksDatabase(dir) {
		return nil
	}
	return Unmark(dir)
}

func lacksDatabase(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, Database))
	return errors.Is(err, fs.ErrNotExist)
}
