package witness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
)

// None is the location that removes the witness.
const None = "none"

// Member is the witness in a cluster's configuration.
type Member struct {
	ID       uint64 `json:"id"`       // as a voter; never used again
	Location string `json:"location"` // a directory or an s3:// URL
}

// State is what a node knows of its cluster's witness. It is zero if there is none.
type State struct {
	Member
	Pin      uint64 // of the record, if it was read just now and this node has no entry of a later term
	Refuses  bool   // that record would deny this node its vote in any term
	Loopback bool   // it is a bucket at one of this machine's addresses
	Alone    bool   // this node leads, and its peer could not take over
	OwnDisk  bool   // it was found on a local disk just now
	Late     bool   // Err only says that the caller had no time to wait for the answer
	Err      error  // of this node's last access

	SeaweedFS bool // the storage says that it is one

	Wanted    string // this node's --witness, if that asks for a change
	ChangeErr string // why this node, as the leader, cannot make that change
}

// Entry names an entry of the Raft log.
type Entry struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (e Entry) before(other Entry) bool {
	return e.Term < other.Term || e.Term == other.Term && e.Index < other.Index
}

// Record is one version of the witness's state.
type Record struct {
	Cluster uint64 `json:"cluster"`
	Witness uint64 `json:"witness"`
	Serial  uint64 `json:"serial"` // 1 for the first version
	Nonce   string `json:"nonce"`  // lets a writer recognize its own version

	Term uint64 `json:"term"`
	Vote uint64 `json:"vote"`
	Last Entry  `json:"last"`

	// Pin is a node, or 0. The witness counts as having all that this node has synced in
	// Last.Term, and no other node is known to have that.
	Pin uint64 `json:"pin"`
}

// grants reports whether the witness may vote in term for a candidate whose log ends at last
// (rule 4).
func (r Record) grants(candidate, term uint64, last Entry) bool {
	if term < r.Term || term == r.Term && r.Vote != 0 && r.Vote != candidate || last.before(r.Last) {
		return false
	}
	return r.Pin == 0 || r.Pin == candidate || last.Term > r.Last.Term
}

// Judge sets Pin and Refuses, for a node whose log ends at last.
func (s *State) Judge(r Record, node uint64, last Entry) {
	if last.Term <= r.Last.Term {
		s.Pin = r.Pin
	}
	s.Refuses = !r.grants(node, r.Term+1, last)
}

// encode returns a line of JSON and a line with its checksum.
func (r Record) encode() []byte {
	line, _ := json.Marshal(r) // it has only numbers and a string
	return fmt.Appendf(line, "\n%08x\n", crc32.ChecksumIEEE(line))
}

// decode accepts only what encode writes.
func decode(data []byte) (r Record, err error) {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	if json.Unmarshal(line, &r) != nil || !bytes.Equal(r.encode(), data) {
		return Record{}, ErrDamaged
	}
	return r, nil
}
