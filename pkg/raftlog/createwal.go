package raftlog

import (
	"errors"
	"fmt"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/base/durable"
)

// createWAL is wal.Create, which returns neither a WAL nor an error if the directory
// that dir is in cannot be synced. Later on etcd's WAL would fail there, too.
func createWAL(dir string, metadata []byte) (*wal.WAL, error) {
	parent := filepath.Dir(dir)
	if err := durable.SyncStrictly(parent); durable.CannotSync(err) {
		return nil, fmt.Errorf("the Raft log needs a file system that can sync directories, and that of %s cannot: put the data directory on another one, such as a local disk: %w", parent, err)
	} else if err != nil {
		return nil, err
	}
	useSegmentSize()
	w, err := wal.Create(zap.NewNop(), dir, metadata)
	if err == nil && w == nil {
		err = errors.New("its directory could not be synced")
	}
	return w, err
}
