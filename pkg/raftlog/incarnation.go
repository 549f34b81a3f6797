package raftlog

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// A member's ID follows from its settings, so it survives the loss of the member's votes and
// entries. Its incarnation does not: it is a random value that a Raft directory gets when it
// is first opened. Every node records the first incarnation that it sees of each peer, and
// opens its streams with its own and with the one it has recorded for the receiver. An
// unknown incarnation, such as that of an older version, matches any other.
//
// The check misses an older copy of the directory, a member whose incarnation file is lost, and a member of
// which the peers have no record.

// incarnationFile has the incarnation of node id, which is this node or a peer.
func incarnationFile(dir string, id uint64) string {
	return filepath.Join(dir, layout.Incarnation+formatID(id))
}

// incarnations returns what node from, whose Raft log is in dir, tells node to.
func incarnations(dir string, from, to uint64) raftpeer.Incarnations {
	return raftpeer.Incarnations{Sender: readValue(incarnationFile(dir, from)), Receiver: readValue(incarnationFile(dir, to))}
}

// createIncarnation gives node id an incarnation if it needs one.
func createIncarnation(dir string, id uint64) error {
	if needs, err := needsIncarnation(dir, id); !needs {
		return err
	}
	return durable.Write(incarnationFile(dir, id), []byte(valueLine(rand.Text())))
}

// needsIncarnation reports whether node id has never had an incarnation. A damaged one is an
// error, and so is one that is missing from a directory that has met peers: if it were replaced,
// they would refuse a node that has lost nothing.
func needsIncarnation(dir string, id uint64) (bool, error) {
	path := incarnationFile(dir, id)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		met, err := durable.Match(dir, layout.Incarnation+"*")
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(met, func(file string) bool { return filepath.Ext(file) == "" }) { // not a temporary file
			return false, fmt.Errorf("%s is missing", path)
		}
		return true, nil
	}
	if readValue(path) == "" {
		return false, fmt.Errorf("%s cannot be read", path)
	}
	return false, nil
}

// checkIncarnations decides whether this node takes messages from node from, and stops this
// node if from knows an earlier incarnation of it. The sender is checked first, so that a
// leftover of an earlier cluster cannot stop the nodes that have met its successor.
func (l *Log) checkIncarnations(from uint64, sent raftpeer.Incarnations) error {
	l.meeting.Lock()
	defer l.meeting.Unlock()
	d := l.node.disk
	known := incarnations(d.dir, from, l.id)
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	switch {
	case differ(sent.Sender, known.Sender):
		return fmt.Errorf("node %x has been up before with another data directory, so node %x takes no messages from it: on node %[1]x, %[3]s", from, l.id, hints.Rejoin)
	case l.closed.Load(): // the directory is no longer this Log's
		return l.check()
	case differ(sent.Receiver, known.Receiver):
		err := l.node.retire(hints.OtherIncarnation.Errorf("this member has been up before, and node %x knows it with another data directory: this one was emptied, restored again or replaced, and lacks the member's votes and writes", from))
		l.stop(err)
		return err
	case sent.Sender != "" && known.Sender == "":
		// A node with a full disk must stay in its cluster.
		if err := durable.Write(incarnationFile(d.dir, from), []byte(valueLine(sent.Sender))); err != nil {
			l.logger.WithError(err).WithField("node", formatID(from)).Warn("cannot record a node's incarnation; trying again when it reconnects")
		}
	}
	return nil
}
