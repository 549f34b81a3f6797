package raftlog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Identity names a node and its cluster. It stands in a file of its own and at
// the head of each file of the WAL, so that one node's data is not taken for
// another's.
type Identity struct {
	Cluster uint64 `json:"cluster"`
	Node    uint64 `json:"node"`
}

// Identify returns who the node in data directory dir is; false if it has not
// been part of a cluster. An eventlog.ErrCorrupt means that it is a node's, but
// the identity is damaged or lost.
func Identify(dir string) (Identity, bool, error) {
	id, known, err := identifyIn(filepath.Join(dir, layout.Raft))
	if err == nil {
		err = layout.Check(dir, known)
	}
	return id, known && err == nil, err
}

// identifyIn is Identify for dir, that of the Raft log.
func identifyIn(dir string) (Identity, bool, error) {
	var id Identity
	path := filepath.Join(dir, layout.Identity)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return id, false, nil
	}
	if err != nil {
		return id, false, err
	}
	if err := json.Unmarshal(data, &id); err != nil || id.Cluster == 0 || id.Node == 0 {
		return id, false, fmt.Errorf("%w: %s, which has the node's identity, cannot be read: %w", eventlog.ErrCorrupt, path, err)
	}
	return id, true, nil
}

// check makes sure that dir, that of the Raft log, is id's or nobody's yet.
func (id Identity) check(dir string) (known bool, err error) {
	found, known, err := identifyIn(dir)
	if err == nil && known && found != id {
		err = fmt.Errorf("it belongs to node %x of cluster %x, but this is node %x of cluster %x", found.Node, found.Cluster, id.Node, id.Cluster)
	}
	return known, err
}

// write makes dir, that of the Raft log, id's.
func (id Identity) write(dir string) error {
	data, err := json.Marshal(id)
	if err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, layout.Identity), append(data, '\n'))
}

// NewMemberID returns the id of a member that joins cluster now, at a time in
// nanoseconds: one that was removed and joins anew gets another.
func NewMemberID(cluster uint64, peerURLs []string, now int64) uint64 {
	return clusterspec.HashID(fmt.Sprint(strings.Join(slices.Sorted(slices.Values(peerURLs)), ""), cluster, now))
}
