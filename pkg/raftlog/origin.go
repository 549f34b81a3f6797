package raftlog

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// The IDs of a cluster follow from its settings. If a majority of the nodes starts empty,
// it founds a second cluster with the same IDs, whose entries Raft cannot tell from those of
// the first. The origin tells them apart: it is the random request ID of the first committed
// membership change, so a cluster cannot have two. A node that does not apply the log from
// its beginning takes it from its leader. An unknown origin, as that of an older version,
// matches any other.
//
// Forcing appends forkMark and a random value to the origin. That shuts out all nodes of the old
// cluster, including members that the forced node has never heard of.
//
// The origin is stored apart from the marks, whose checksum older versions must still verify.

const forkMark = "+"

// founding returns the part of an origin that forcing keeps.
func founding(origin string) string {
	first, _, _ := strings.Cut(origin, forkMark)
	return first
}

// forkOrigin gives the closed Raft log in dir a new origin.
func forkOrigin(dir string) error {
	return durable.Write(filepath.Join(dir, layout.Origin), []byte(valueLine(readOrigin(dir)+forkMark+rand.Text())))
}

// forkedFrom reports whether forcing has made origin own out of other. A node that was forced
// without knowing its origin descends from any that was never forced.
func forkedFrom(own, other string) bool {
	return strings.HasPrefix(own, other+forkMark) || strings.HasPrefix(own, forkMark) && other == founding(other)
}

// requestTag is the top 24 bits of this version's request IDs. An origin without it belongs to
// a cluster that an older version founded, whose nodes may never all learn it.
const requestTag, requestTagShift = 0xd47a1d, 40

func tagRequest(random uint64) uint64 {
	return requestTag<<requestTagShift | random>>(64-requestTagShift)
}

// DataID identifies the cluster's history. It is the ID of the cluster if an older version
// founded it. If the origin is unknown, it is that ID too, and certain is false.
func (l *Log) DataID(cluster uint64) (id uint64, certain bool) {
	return dataID(cluster, localNode{l}.Origin())
}

func dataID(cluster uint64, origin string) (id uint64, certain bool) {
	if request, err := strconv.ParseUint(founding(origin), 16, 64); err != nil || request>>requestTagShift != requestTag {
		return cluster, origin != ""
	}
	sum := sha256.Sum256([]byte(formatID(cluster) + " " + founding(origin)))
	return binary.BigEndian.Uint64(sum[:]), true
}

// OtherHistory reports whether origin, from a peer's request, is that of a separately founded cluster.
func (l *Log) OtherHistory(origin string) bool {
	own, other := founding(localNode{l}.Origin()), founding(origin)
	return own != "" && other != "" && own != other
}

var errOtherOrigin = hints.OtherOrigin.Errorf("these two nodes have the same cluster ID but different histories, probably because a majority of the nodes started with empty data directories")

// origin is what a node knows of its cluster's origin.
type origin struct {
	value   atomic.Pointer[string] // nil while it is unknown
	derives bool                   // the node applies the log from its beginning
}

// load reads the origin of d, which has just been opened.
func (o *origin) load(d *disk) {
	o.derives = d.marked == firstIndex
	if value := readOrigin(d.dir); value != "" {
		o.value.Store(&value)
	}
}

// valueLine is the content of a file that holds one value.
func valueLine(value string) string {
	return fmt.Sprintf("%s %08x\n", value, crc32.Checksum([]byte(value), castagnoli))
}

// readOrigin returns the origin in dir, that of the Raft log. It is empty if the file is
// missing or damaged, which must not cut a node off from its cluster.
func readOrigin(dir string) string { return readValue(filepath.Join(dir, layout.Origin)) }

// readValue returns the value in a file with a valueLine; "" if it is missing or damaged.
func readValue(path string) string {
	data, err := os.ReadFile(path)
	value, _, _ := strings.Cut(string(data), " ")
	if err != nil || string(data) != valueLine(value) {
		return ""
	}
	return value
}

// setOrigin records value, unless the origin is known.
func (l *Log) setOrigin(value string) {
	if !l.origin.value.CompareAndSwap(nil, &value) {
		return
	}
	if err := durable.Write(filepath.Join(l.node.disk.dir, layout.Origin), []byte(valueLine(value))); err != nil {
		l.logger.WithError(err).Warn("cannot record the cluster's origin; trying again at the next start")
	}
}

// checkOrigin compares the origin that node from has sent, if any, with this node's.
func (l *Log) checkOrigin(from uint64, values []string) error {
	own := l.origin.value.Load()
	if own != nil && strings.Contains(*own, forkMark) && (len(values) == 0 || values[0] != *own) {
		switch _, member := l.Members().Member(from); {
		case member:
		case len(values) == 0: // it may have just joined, so it must not be stopped
			return fmt.Errorf("node %x is not a known member of this cluster, which was forced: if it belongs to the old cluster, stop it and keep its data directory", from)
		case forkedFrom(*own, values[0]):
			return raftpeer.ErrLeftBehind
		}
	}
	if len(values) == 0 {
		return nil
	}
	if own == nil && !l.origin.derives && l.Status().Leader == from {
		l.setOrigin(values[0])
	}
	if own != nil && *own != values[0] {
		return errOtherOrigin
	}
	return nil
}
