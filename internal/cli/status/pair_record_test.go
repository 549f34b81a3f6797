package status_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusJudgesWitnessRecord(t *testing.T) {
	t.Parallel()
	c, share := newCluster(t, "a", "b"), t.TempDir()
	c.Start("a", "--witness="+share)
	c.Start("b", "--witness="+share)
	var report health.Report
	testaid.Must(t, json.Unmarshal([]byte(clitest.Settles(t, clitest.ExitOK, "status -o json"+c.At("a"), `"tolerates_failures": 1`)), &report))
	b, err := strconv.ParseUint(report.Nodes[1].ID, 16, 64)
	testaid.Must(t, err)
	pin := func(term uint64) {
		names, err := filepath.Glob(filepath.Join(share, "witness-*-0000000001"))
		testaid.Must(t, err)
		for _, name := range names {
			var cluster, id uint64
			testaid.Must(t, clitest.ErrOf(fmt.Sscanf(filepath.Base(name), "witness-%x-%x", &cluster, &id)))
			store := witness.NewStore(witness.Open(share), cluster, id)
			r, err := store.Read(t.Context())
			testaid.Must(t, err)
			r.Term, r.Last.Term, r.Pin = max(r.Term, term), term, b
			if err := store.Swap(t.Context(), r); !errors.Is(err, witness.ErrConflict) {
				testaid.Must(t, err)
			}
		}
	}

	pin(1) // of an earlier term, so it does not keep a from taking over
	clitest.Settles(t, clitest.ExitOK, "status -o json"+c.At("a"), `"tolerates_failures": 1`, "!pinned_to")

	// A copy of b that reaches only the witness pins it. On a busy machine, the cluster may overtake that term.
	for try := uint64(1); ; try++ {
		pin(1000 * try)
		out, _, code := clitest.Run(t, nil, strings.Fields("status --timeout=20s"+c.At("a"))...)
		if code == clitest.ExitFailed && strings.Contains(out, "The witness would not let a take over") && strings.Contains(out, "cannot lose another node") {
			break
		}
		if try == 200 {
			t.Fatalf("exit code %d:\n%s", code, out)
		}
		time.Sleep(100 * time.Millisecond)
	}
	next := "--witness=" + t.TempDir()
	for _, name := range []string{"a", "b"} {
		c.Kill(name)
		c.Start(name, next)
	}
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node")
}

func TestMemberListLeavesWitnessAlone(t *testing.T) {
	t.Parallel()
	c, share := newCluster(t, "a", "b"), t.TempDir()
	c.StartAll("--witness=" + share)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node")
	// A node on a busy machine may use the witness for reasons of its own.
	for range 100 {
		testaid.Must(t, os.Chtimes(share, time.Time{}, time.Unix(1, 0)))
		clitest.Settles(t, clitest.ExitOK, "member list"+c.At("a"), "leader up", "follower up")
		info, err := os.Stat(share)
		if testaid.Must(t, err); info.ModTime().Unix() == 1 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Error("each member list writes to the witness")
}
