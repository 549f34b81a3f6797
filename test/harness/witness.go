package harness

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Metrics returns what the server shows at /metrics, or "" if it does not answer.
func (s *Server) Metrics() string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, body, _ := s.Get(ctx, "/metrics")
	return body
}

// AwaitFailover waits until both nodes have a witness, and either could take over from the other.
func AwaitFailover(t testing.TB, nodes ...*Server) {
	t.Helper()
	Eventually(t, "the nodes have a witness, and neither runs alone", func() bool {
		return !slices.ContainsFunc(nodes, func(s *Server) bool {
			status, _, _ := s.Get(t.Context(), "/health") // a linearizable read: the node has caught up
			m := s.Metrics()
			return status != 200 || !strings.Contains(m, "\nkeelson_witness_usable 1") || !strings.Contains(m, "\nkeelson_witness_running_alone 0")
		})
	})
}

// MemberID returns the ID of a running node.
func (s *Server) MemberID() (id uint64) {
	s.t.Helper()
	Eventually(s.t, "the node shows its ID", func() bool {
		if found := regexp.MustCompile(`\netcd_server_id\{server_id="(\w+)"`).FindStringSubmatch(s.Metrics()); found != nil {
			id, _ = strconv.ParseUint(found[1], 16, 64)
		}
		return id != 0
	})
	return id
}

// Pins returns how many versions of the witnesses' records in dir are pinned to node id.
func Pins(dir string, id uint64) (pins int) {
	files, _ := filepath.Glob(filepath.Join(dir, "witness-*"))
	for _, file := range files {
		data, _ := os.ReadFile(file)
		line, _, _ := strings.Cut(string(data), "\n")
		var record struct{ Pin uint64 }
		if json.Unmarshal([]byte(line), &record) == nil && record.Pin == id {
			pins++
		}
	}
	return pins
}

// KillEither is FailEither for a crash.
func KillEither(t testing.TB, dir string, victim, survivor *Server) {
	t.Helper()
	FailEither(t, dir, victim, survivor, func() func() {
		victim.Kill()
		return victim.Restart
	})
}

// FailEither begins a fault of victim at a moment when survivor can take over, with the witness in dir. On a
// busy machine a leader may find its peer too slow and run alone at any time. The fault then ends, and begins again.
func FailEither(t testing.TB, dir string, victim, survivor *Server, begin func() (end func())) (end func()) {
	t.Helper()
	id := victim.MemberID()
	for range 10 {
		before := Pins(dir, id)
		AwaitFailover(t, victim, survivor)
		end = begin()
		if Pins(dir, id) == before {
			return end
		}
		end()
	}
	t.Fatal("the node keeps pinning the witness")
	return nil
}
