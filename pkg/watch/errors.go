package watch

import (
	"errors"
	"fmt"
)

var (
	// ErrStopped: the hub has stopped, no further response will come.
	ErrStopped = errors.New("watch: hub stopped")

	// ErrClosed: the stream was closed.
	ErrClosed = errors.New("watch: stream closed")
)

// errNoAdvance: after a page of history, the source names no later revision to continue from.
var errNoAdvance = errors.New("watch: history does not advance")

// errDamaged: a value that a watcher's past needs is damaged. The text is etcd's
// for corrupt data, which its client knows.
var errDamaged = errors.New("etcdserver: corrupt cluster")

// NoMemory returns why a user gets no further connection or watch: those that it has
// take these bytes.
func NoMemory(user string, bytes int64) error {
	return fmt.Errorf("keelson: the connections and watches of user %q take %d MiB of memory, and there is none left for more: end those that are not used, or give the server more memory", user, bytes>>20)
}
