package cmd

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
)

func TestStatusJudgesWitnessRecord(t *testing.T) {
	t.Parallel()
	c, share := newPair(t, "unix"), t.TempDir()
	c.start("a", "--witness="+share)
	c.start("b", "--witness="+share)
	var report health.Report
	must(t, json.Unmarshal([]byte(settles(t, exitOK, "status -o json"+c.at("a"), `"tolerates_failures": 1`)), &report))
	b, err := strconv.ParseUint(report.Nodes[1].ID, 16, 64)
	must(t, err)
	pin := func(term uint64) {
		names, err := filepath.Glob(filepath.Join(share, "witness-*-0000000001"))
		must(t, err)
		for _, name := range names {
			var cluster, id uint64
			must(t, errOf(fmt.Sscanf(filepath.Base(name), "witness-%x-%x", &cluster, &id)))
			store := witness.NewStore(witness.Open(share), cluster, id)
			r, err := store.Read(t.Context())
			must(t, err)
			r.Term, r.Last.Term, r.Pin = max(r.Term, term), term, b
			if err := store.Swap(t.Context(), r); !errors.Is(err, witness.ErrConflict) {
				must(t, err)
			}
		}
	}

	pin(1) // of an earlier term, so it does not keep a from taking over
	settles(t, exitOK, "status -o json"+c.at("a"), `"tolerates_failures": 1`, "!pinned_to")

	// A copy of b that reaches only the witness pins it. On a busy machine, the cluster may overtake that term.
	for try := uint64(1); ; try++ {
		pin(1000 * try)
		out, _, code := keelson(t, nil, strings.Fields("status --timeout=20s"+c.at("a"))...)
		if code == exitFailed && strings.Contains(out, "The witness would not let a take over") && strings.Contains(out, "cannot lose another node") {
			break
		}
		if try == 200 {
			t.Fatalf("exit code %d:\n%s", code, out)
		}
		time.Sleep(100 * time.Millisecond)
	}
	next := "--witness=" + t.TempDir()
	for _, name := range []string{"a", "b"} {
		c.kill(name)
		c.start(name, next)
	}
	settles(t, exitOK, "status"+c.at("a"), "can lose 1 node")
}

func TestMemberListLeavesWitnessAlone(t *testing.T) {
	t.Parallel()
	c, share := newPair(t, "unix"), t.TempDir()
	c.start("a", "--witness="+share)
	c.start("b", "--witness="+share)
	settles(t, exitOK, "status"+c.at("a"), "can lose 1 node")
	// A node on a busy machine may use the witness for reasons of its own.
	for range 100 {
		must(t, os.Chtimes(share, time.Time{}, time.Unix(1, 0)))
		settles(t, exitOK, "member list"+c.at("a"), "leader up", "follower up")
		info, err := os.Stat(share)
		if must(t, err); info.ModTime().Unix() == 1 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Error("each member list writes to the witness")
}
