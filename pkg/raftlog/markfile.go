package raftlog

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// markFile stores the membership and the database position at a mark, which the WAL omits.
type markFile struct {
	Members

	// Position is that of the database with all up to the mark; nil if it is
	// not known.
	Position *eventlog.Position `json:"position,omitempty"`

	// Checksum is the CRC-32C of this as JSON, without it.
	Checksum string `json:"checksum,omitempty"`
}

// membersFile is where the file of mark index stands.
func membersFile(dir string, index uint64) string {
	return filepath.Join(dir, fmt.Sprintf("members-%016x.json", index))
}

func (f markFile) checksum() (string, error) {
	f.Checksum = ""
	data, err := json.Marshal(f)
	return fmt.Sprintf("%08x", crc32.Checksum(data, castagnoli)), err
}

// write makes it durable, before mark index is made.
func (f markFile) write(dir string, index uint64) error {
	var err error
	if f.Checksum, err = f.checksum(); err != nil {
		return err
	}
	data, err := json.MarshalIndent(f, "", "\t")
	if err != nil {
		return err
	}
	return durable.Write(membersFile(dir, index), append(data, '\n'))
}

// readMark reads the file of mark index, and removes others.
func readMark(dir string, index uint64) (markFile, error) {
	f, err := loadMark(dir, index)
	if err != nil {
		return f, err
	}
	return f, removeMarks(dir, index)
}

// loadMark reads the file of mark index.
func loadMark(dir string, index uint64) (markFile, error) {
	var f markFile
	data, err := os.ReadFile(membersFile(dir, index))
	if errors.Is(err, os.ErrPermission) { // the file may be sound
		return f, err
	}
	if err == nil {
		err = json.Unmarshal(data, &f)
	}
	if newer := checkRosterFormat(f.Roster); newer != nil {
		return f, newer
	}
	if err == nil {
		var sum string
		if sum, err = f.checksum(); err == nil && sum != f.Checksum {
			err = errors.New("the checksum does not match")
		}
	}
	if err != nil {
		return f, fmt.Errorf("%w: the members as of entry %d: %w", eventlog.ErrCorrupt, index, err)
	}
	return f, nil
}

// removeMarks removes the files of marks other than index.
func removeMarks(dir string, index uint64) error {
	files, err := durable.Match(dir, "members-*.json")
	for _, file := range files {
		if file != membersFile(dir, index) {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return err
}

// reach returns the position of a database at from once entries are applied, as
// far as they will be. If from is not known, it is the highest position that they can
// lead to; nil if they have no batch.
func reach(from *eventlog.Position, entries []*raftpb.Entry) (*eventlog.Position, error) {
	at := from
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		batch, err := eventlog.DecodeBatch(e.Data)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		if at == nil || batch.Base == *at || from == nil && batch.Position() > *at { // else it changes nothing
			at = new(batch.Position())
		}
	}
	return at, nil
}

// leadsTo makes sure that the database, which is at head, and the WAL belong
// together.
//
//	            mark                  reached
//	WAL          ├──────────────────────┤
//	database ────────────────┤ head
//
// Two things must hold. The database has everything before the mark, durably: if not,
// it is an older copy, and nothing else would notice that before the next batch. And
// the WAL has everything that the database has, since nothing is applied before it is
// durable there: if not, the WAL has lost its end, and perhaps votes and entries that
// this node has promised to keep. If the lost entries had not reached the database yet,
// nothing shows the loss.
func (d *disk) leadsTo(head eventlog.Position) error {
	if err := d.goesOn(head); err != nil {
		return err
	}
	if d.reached == nil || head <= *d.reached {
		return nil
	}
	return hints.Damaged.Errorf("%w: the end of the Raft log %s is lost: the log ends at position %d, but the database is at %d, as after a disk fault or if the directory was copied while keelson was running",
		eventlog.ErrCorrupt, d.dir, *d.reached, head)
}

// goesOn makes sure that the database has everything before the mark.
func (d *disk) goesOn(head eventlog.Position) error {
	if d.begun == nil || head >= *d.begun {
		return nil
	}
	return hints.WrongCopy.Errorf("%w: the database is at position %d, but the Raft log %s begins after position %d: the database is an older copy, was copied while keelson was running, or has lost durable writes",
		eventlog.ErrCorrupt, head, d.dir, *d.begun)
}
