package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func soundCluster() *Report {
	r := &Report{Time: now, Datastore: Cluster, Via: "a"}
	for _, name := range []string{"a", "b", "c"} {
		r.Nodes = append(r.Nodes, Node{
			ID: name, Name: name, Role: Follower, State: Up, Serving: true, Complete: true, EtcdVersion: "3", Committed: 9, Applied: 9, Quota: 100,
		})
	}
	return r
}

// TestJudge covers what takes hours or a broken network to happen. Package status tests the rest on real servers.
func TestJudge(t *testing.T) {
	var all strings.Builder
	defer func() { testaid.Transcript(t, all.String()) }()
	shipping := func(c Continuous) func(a, _ *Node) { return func(a, _ *Node) { a.Continuous = &c } }
	keptOut := func(node string) []clusterspec.KeptOut {
		return []clusterspec.KeptOut{{Name: "d", Why: "a person has removed it", Asked: now.Add(-time.Hour), Node: node}}
	}
	for _, c := range []struct {
		change        func(a, b *Node)
		verdict, text string
	}{
		{func(_, _ *Node) {}, OK, "can lose 1 node"},
		{func(a, _ *Node) { a.ClusterSize, a.SizeSetting = 3, 2 }, OK, "has --cluster-size=2. Raise that"},
		{func(a, _ *Node) { a.ClusterSize = 5 }, Unhealthy, "keelson member resize 3"},
		{func(a, _ *Node) { a.KeptOut = keptOut("") }, OK, "If it is retired, no action is needed"},
		{func(a, _ *Node) { a.KeptOut = keptOut("d.internal") }, Unhealthy, "run keelson join on d"},
		{func(a, b *Node) { a.Ambiguous, b.Role, b.Nonvoter, b.Name = []string{"b"}, Learner, true, "used" }, Unhealthy, "member remove b"},
		{func(a, _ *Node) { a.ClusterSize = 2 }, Unhealthy, "The surplus is among a, b, c."},
		{func(a, _ *Node) { a.ClusterSize, a.Newest = 1, []string{"c", "a", "b"} }, Unhealthy, "by the order of joining, is c, a."},
		{func(a, _ *Node) { a.ClusterSize, a.Newest = 2, []string{"c", "a"} }, Unhealthy, "by the order of joining, is b."},
		{func(a, _ *Node) { a.LostWrites = new(now.Add(-time.Hour)) }, OK, "see the warnings"},
		{func(a, _ *Node) { a.LostWrites = new(now.Add(-2 * day)) }, OK, "All is well"},
		{func(a, _ *Node) { a.TakenBack = new(now.Add(-time.Hour)) }, OK, "see the warnings"},
		{func(a, _ *Node) { a.TakenBack = new(now.Add(-2 * day)) }, OK, "All is well"},
		{shipping(Continuous{Active: true, Restorable: true, Overdue: true}), Unhealthy, "Writes resume once the backup has caught up"},
		{shipping(Continuous{Active: true, Conflict: true, Overdue: true}), Unhealthy, "does not clear by itself"},
		{func(a, _ *Node) { a.Applied = 2 }, OK, "a follower up 7"},
		{func(a, _ *Node) { a.Serving = false }, Unhealthy, "cannot lose another node"},
		{func(a, _ *Node) { a.Complete = false }, Unknown, "If it is etcd or kine, no action is needed. If it is keelson, upgrade it"},
		{func(a, _ *Node) { *a = Node{ID: "a", Role: Voter, State: Unknown} }, Unknown, "Failures: unknown"},
		{func(a, _ *Node) { a.Role = "" }, Unhealthy, "not in its own member list"},
		{func(a, b *Node) { a.State, a.Name = Down, b.Name }, Unhealthy, "keelson member remove a"},
		{func(a, _ *Node) { a.State, a.PeerURLs = Down, []string{"http://typo:1"} }, Unhealthy, "peer URL http://typo:1 is wrong, run: etcdctl member update a --peer-urls=URL"},
		{func(a, _ *Node) { a.State, a.Name = Down, "x; y\x1b" }, Unhealthy, `x; y\u001b does not answer`},
		{func(a, _ *Node) { a.State, a.Cause, a.Error = Down, causeRejected, "TLS handshake failed: x" }, Unhealthy, "Correct the tokens"},
		{func(a, _ *Node) {
			a.State, a.Cause, a.Error = Down, causeSlowHandshake, "handshake failed: context deadline exceeded"
		}, Unhealthy, "large packets"},
		{func(a, _ *Node) { a.State, a.Cause, a.Error = Down, causeEmpty, WaitingToJoin }, Unhealthy, "that its disk is mounted"},
		{func(a, _ *Node) { a.State, a.Cause, a.Error = Down, causeStranger, errStranger.Error() }, Unhealthy, "at its own address"},
		{func(a, _ *Node) { a.State, a.Cause, a.Error = Down, causeStranger, errStranger.Error() }, Unhealthy, "belongs to a separate cluster"},
		{func(a, _ *Node) { a.Alarms = []Alarm{{"CORRUPT", "b"}} }, Unhealthy, "raised for b: writes"},
		{func(a, _ *Node) { a.Alarms = []Alarm{{"CORRUPT", "ff"}} }, Unhealthy, "raised for ff, which is not a current member: writes"},
		{func(a, _ *Node) { a.Disk = &Disk{Free: 50 << 30, Total: 1 << 40} }, OK, "50.0 GiB"},
		{func(a, _ *Node) { a.Disk = &Disk{Total: 1 << 30, Full: true} }, Unhealthy, "cannot lose another node"},
		{func(_, b *Node) { b.InUse, b.Quota = 40, 50 }, Unhealthy, "80% of its quota on b, which has a lower quota"},
		{func(a, _ *Node) { a.Certificates = map[string]time.Time{"peer": now.Add(-3 * day)} }, Unhealthy, "expired 3 days ago"},
		{func(a, _ *Node) { a.Backup = &Backup{Last: now.Add(-3 * day), Due: now.Add(-2 * day)} }, Unhealthy, "was due 2 days ago"},
		{func(a, b *Node) {
			a.Backup, b.Backup = &Backup{Last: now.Add(-3 * day), Due: now.Add(-2 * day)}, &Backup{Last: now.Add(-day), Due: now.Add(-time.Minute)}
		}, OK, "Last backup: 24 h ago"},
		{func(a, b *Node) { a.Backup, b.Role = &Backup{}, Lessor }, Unhealthy, "b has no --snapshot-schedule"},
		{func(a, b *Node) { a.Backup, b.Role = &Backup{Last: now}, Lessor }, Unhealthy, "b has no --snapshot-schedule"},
		{func(a, b *Node) { a.Backup, a.Role, b.Role = &Backup{Last: now}, Follower, Leader }, Unhealthy, "b has no --snapshot-schedule"},
		{func(a, _ *Node) { a.Backup, a.Role = &Backup{Last: now}, Lessor }, OK, "Last backup:"},
		{func(a, b *Node) { a.Progress.SnapshotAfter = b.ID }, OK, "a makes its scheduled snapshot after b"},
		{func(a, _ *Node) { a.Backup = &Backup{Last: now, Unusable: true} }, Unhealthy, "a cannot make backups"},
		{func(a, _ *Node) { a.Backup, a.Role = &Backup{Future: true}, Lessor }, OK, "dated after the server's clock"},
		{shipping(Continuous{}), Unhealthy, "b has no --continuous-backup"},
		{shipping(Continuous{Active: true, Restorable: true}), Unhealthy, "b has no --continuous-backup"},
		{shipping(Continuous{Active: true, Unopened: true}), Unhealthy, "has not been able to open the continuous backup"},
		{shipping(Continuous{Active: true}), Unhealthy, "no full copy"},
		{shipping(Continuous{Active: true, Restorable: true, LagSeconds: 600}), Unhealthy, "the last 10 min"},
		{shipping(Continuous{Active: true, Restorable: true, Checked: now.Add(-3 * day)}), Unhealthy, "No test restore"},
	} {
		r := soundCluster()
		c.change(&r.Nodes[0], &r.Nodes[1])
		r.Judge()
		fmt.Fprintf(&all, "## %s\n%s\n", c.text, r.Text())
		if text := r.Text(); r.Verdict != c.verdict || !strings.Contains(strings.Join(strings.Fields(text), " "), c.text) || strings.Contains(text, "\x1b") {
			t.Errorf("the verdict is %s, want %s and %q:\n%s", r.Verdict, c.verdict, c.text, text)
		}
	}
}

func TestCorruptAlarmInATie(t *testing.T) {
	for nodes, doubt := range map[int]bool{1: false, 2: true, 3: false} {
		r := soundCluster()
		r.Nodes = r.Nodes[:nodes]
		r.Nodes[0].Alarms = []Alarm{{"CORRUPT", "a"}}
		if r.Judge(); strings.Contains(r.Problems[0].Next, "the alarm may name the sound node") != doubt {
			t.Errorf("%d nodes:\n%s", nodes, r.Text())
		}
	}
}

func TestNobodyShips(t *testing.T) {
	r := soundCluster()
	for i := range r.Nodes {
		r.Nodes[i].Continuous = new(Continuous)
	}
	if r.Judge(); !strings.Contains(r.Text(), "No server ships") {
		t.Error(r.Text())
	}
}

func TestNothingKnownIsNotWell(t *testing.T) {
	r := &Report{}
	if r.Judge(); r.Verdict != Unknown {
		t.Errorf("the verdict is %s", r.Verdict)
	}
}

func TestAlarmsOfOlderServer(t *testing.T) {
	var n Node
	n.ReadStatus(&pb.StatusResponse{Errors: []string{"etcdserver: no leader", (&pb.AlarmMember{MemberID: 255, Alarm: pb.AlarmType_CORRUPT}).String()}})
	if want := []Alarm{{"CORRUPT", "ff"}}; !slices.Equal(n.Alarms, want) {
		t.Errorf("alarms: %v", n.Alarms)
	}
}

// TestShareKeepsTimeForTheAnswer: a peer that hangs must not use up the client's deadline.
func TestShareKeepsTimeForTheAnswer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	step, stop := share(ctx, 0.5)
	defer stop()
	whole, _ := ctx.Deadline()
	if part, _ := step.Deadline(); !part.Before(whole) && ctx.Err() == nil {
		t.Errorf("the step ends at %v, the whole at %v", part, whole)
	}
}

// FuzzReport: whatever a server sends can be judged and printed.
func FuzzReport(f *testing.F) {
	seed, _ := json.Marshal(soundCluster())
	f.Add(seed)
	f.Add([]byte(`{"nodes":[{"state":"up","etcd_version":"3","backup":{},"disk":{},"alarms":[{}],"continuous_backup":{}}],"user_quotas":[{}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var r Report
		if json.Unmarshal(data, &r) != nil {
			return
		}
		if r.Judge(); strings.ContainsRune(r.Text(), 0x1b) {
			t.Errorf("an escape reaches the terminal: %q", r.Text())
		}
	})
}
