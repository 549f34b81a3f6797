// Package memberfile records on which machine a node has been a member, and where the members were.
//
// The machine tells a node with a new address from a copy of its disk. The addresses outlast a restore,
// so the nodes find each other again even if their settings name only machines that have been replaced.
package memberfile

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Seat is the content of layout.Seat. Fields may be added, but not changed.
type Seat struct {
	Holder   lineage.Writer `json:"holder"`
	PeerURLs []string       `json:"peerURLs"`          // of the other members
	Founder  bool           `json:"founder,omitempty"` // the operator has chosen this data to start the cluster again
	First    bool           `json:"first,omitempty"`   // the operator has chosen this single server to grow into a cluster
	Former   uint64         `json:"former,omitempty"`  // the removed member in whose place the node joins again
	Retired  string         `json:"retired,omitempty"` // why its cluster has said that it stays out for good
	Yielded  time.Time      `json:"yielded,omitzero"`  // of the last recovery for which the node has stopped
	Legacy   roster.Legacy  `json:"legacy,omitzero"`   // for a restore
}

// Load returns the seat of the data directory dir. It is zero if there is none, or it cannot be read.
func Load(dir string) (s Seat) {
	text, _ := os.ReadFile(filepath.Join(dir, layout.Seat))
	if json.Unmarshal(text, &s) != nil {
		return Seat{}
	}
	return s
}

// holder ignores --machine-name, which a copy would share.
func holder(h system.Host, dir string) lineage.Writer {
	w := lineage.Here(h, "", "", dir)
	w.Server = w.Host // the only fact about a container
	return w
}

// Hardware returns what a cluster records to recognize the node in dir, even if that has lost all its files.
func Hardware(h system.Host, dir string) roster.Hardware {
	w := lineage.Hardware(h)
	if w.IsPod() || w.Namespace != "" {
		return roster.Hardware{Dir: dir}
	}
	return roster.Hardware{Dir: dir, Host: w.Host, ID: w.Machine, Adapters: w.Adapters}
}

// IsHere reports whether dir is known to be where its member has last run.
func IsHere(h system.Host, dir string) bool { return Load(dir).Holder.Is(holder(h, dir)) }

// Take records that the member runs here, with others at peerURLs. A founder keeps its record until it is joined.
func Take(h system.Host, dir string, peerURLs []string, r roster.Roster) error {
	return edit(dir, func(s *Seat) {
		if len(peerURLs) > 0 {
			*s = Seat{PeerURLs: peerURLs, Yielded: s.Yielded, Legacy: s.Legacy}
		}
		if r.Exists() {
			s.Legacy = r.Legacy()
		}
		s.Holder = holder(h, dir)
	})
}

// Appoint makes the data in dir the founder.
func Appoint(dir string) error {
	return edit(dir, func(s *Seat) { *s = Seat{PeerURLs: s.PeerURLs, Legacy: s.Legacy, Founder: true} })
}

// MakeFirst lets the single server in dir start a cluster without waiting for the other nodes.
func MakeFirst(dir string) error { return edit(dir, func(s *Seat) { *s = Seat{First: true} }) }

// Return records that the node joins again in place of member former, until Take knows the other members.
func Return(dir string, former uint64) error {
	return edit(dir, func(s *Seat) { s.Former, s.Founder, s.First = former, false, false })
}

// Retire records why the node stays out for good. An empty reason takes that back.
func Retire(dir, why string) error {
	if Load(dir).Retired == why {
		return nil
	}
	return edit(dir, func(s *Seat) { s.Retired = why })
}

// Yield records that the node has stopped for the recovery of this time.
func Yield(dir string, recovery time.Time) error {
	return edit(dir, func(s *Seat) { s.Yielded = recovery })
}

// editing keeps the tasks of a node from overwriting each other's changes.
var editing sync.Mutex

func edit(dir string, change func(*Seat)) error {
	editing.Lock()
	defer editing.Unlock()
	s := Load(dir)
	change(&s)
	return s.save(dir)
}

// save writes only if something has changed.
func (s Seat) save(dir string) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, layout.Seat)
	if old, _ := os.ReadFile(path); bytes.Equal(old, text) {
		return nil
	}
	return durable.Write(path, text)
}
