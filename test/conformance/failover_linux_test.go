package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

const failoverInterval = time.Minute

// failover is the loss of a leader, after which another node became the leader.
type failover struct {
	at     time.Time
	killed bool // by SIGKILL instead of SIGTERM
}

// failOverUntil kills and stops the leader in turn, and starts it again once another node leads.
//
// Before a kill, it makes victim the leader, which must have no clients. A write fails if the process that it was sent to dies,
// and Kubernetes' tests do not repeat it. Writes that the other nodes have forwarded must succeed.
func failOverUntil(t *testing.T, done <-chan struct{}, nodes []*harness.Server, victim *harness.Server) (failovers []failover) {
	for kill := true; ; kill = !kill {
		select {
		case <-done:
			return failovers
		case <-time.After(failoverInterval):
		}
		old := awaitLeader(t, nodes)
		if kill {
			makeLeader(t, nodes, victim)
			old = victim
		}
		f := failover{time.Now(), kill}
		if kill {
			old.Kill()
		} else {
			testaid.Must(t, old.Stop())
		}
		awaitLeader(t, nodes)
		t.Logf("%s: failover in %v (kill -9: %t)", f.at.Format(time.TimeOnly+".000"), time.Since(f.at).Round(time.Millisecond), kill)
		failovers = append(failovers, f)
		old.Restart()
	}
}

func awaitLeader(t *testing.T, nodes []*harness.Server) *harness.Server {
	var leader int
	harness.Eventually(t, "a node leads", func() bool {
		leader = slices.IndexFunc(nodes, leads)
		return leader >= 0
	})
	return nodes[leader]
}

func makeLeader(t *testing.T, nodes []*harness.Server, node *harness.Server) {
	harness.Eventually(t, "the victim leads", func() bool {
		if leads(node) {
			return true
		}
		post(awaitLeader(t, nodes), "transfer-leadership", fmt.Sprintf(`{"targetID":%q}`, post(node, "status", "{}").Header.Member))
		return false
	})
}

func leads(node *harness.Server) bool {
	status := post(node, "status", "{}")
	return status.Leader != "" && status.Leader == status.Header.Member
}

// answer is a response of the Maintenance service.
type answer struct {
	Leader string
	Header struct {
		Member string `json:"member_id"`
	}
}

// post calls a method of the Maintenance service. The answer is empty if that fails.
func post(node *harness.Server, method, request string) (a answer) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	code, body, err := node.Do(ctx, http.MethodPost, "/v3/maintenance/"+method, request)
	if err != nil || code != http.StatusOK || json.Unmarshal([]byte(body), &a) != nil {
		return answer{}
	}
	return a
}

// checkFailovers requires that both kinds of failover happened during tests. A run with -focus can be too short for that.
func checkFailovers(t *testing.T, failovers []failover, report []spec) {
	kills, stops := countDuringTests(failovers, report)
	t.Logf("the leader was killed %d times and stopped %d times during tests that passed", kills, stops)
	if *focus == "" && min(kills, stops) < 2 {
		t.Error("want at least 2 of each")
	}
}

func countDuringTests(failovers []failover, report []spec) (kills, stops int) {
	for _, f := range failovers {
		spans := func(s spec) bool { return s.passed() && s.StartTime.Before(f.at) && s.EndTime.After(f.at) }
		if !slices.ContainsFunc(report, spans) {
			continue
		}
		if f.killed {
			kills++
		} else {
			stops++
		}
	}
	return kills, stops
}

func TestCountDuringTests(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	report := []spec{
		{LeafNodeType: "SynchronizedBeforeSuite", State: "passed", StartTime: at(0), EndTime: at(10)},
		{LeafNodeType: "It", State: "passed", StartTime: at(10), EndTime: at(20)},
		{LeafNodeType: "It", State: "failed", StartTime: at(20), EndTime: at(30)},
	}
	failovers := []failover{{at(5), true}, {at(11), true}, {at(12), false}, {at(13), true}, {at(25), false}, {at(35), true}}
	if kills, stops := countDuringTests(failovers, report); kills != 2 || stops != 1 {
		t.Errorf("counted %d kills and %d stops, want 2 and 1", kills, stops)
	}
}
