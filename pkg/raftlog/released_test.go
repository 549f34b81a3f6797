package raftlog

import (
	"bytes"
	"os"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedEntry pins an entry with a receipt, as release 0a3d92f3 writes it.
func TestReleasedEntry(t *testing.T) {
	stored, err := os.ReadFile("testdata/0a3d92f3/entry")
	testaid.Must(t, err)
	entry := new(raftpb.Entry)
	testaid.Must(t, proto.Unmarshal(stored, entry))
	batch, err := eventlog.DecodeBatch(entry.Data)
	testaid.Must(t, err)
	batch.Receipts, _ = receiptsOf(entry)
	if len(batch.Receipts) == 0 || string(batch.Records[0].Value) != "new" {
		t.Errorf("got %+v", batch)
	}
	if again, err := proto.Marshal(entryOf(batch)); !bytes.Equal(again, stored) {
		t.Errorf("the format has changed: %v\n%x", err, again)
	}
}

// TestReleasedNonvoter reads a mark with a nonvoter, as release 0a3d92f3 writes it. Its checksum covers every field.
func TestReleasedNonvoter(t *testing.T) {
	mark, err := loadMark("testdata/0a3d92f3", 9)
	testaid.Must(t, err)
	if m, _ := mark.Member(2); !m.Learner || !m.Nonvoter {
		t.Errorf("got %+v, want a nonvoter", m)
	}
}
