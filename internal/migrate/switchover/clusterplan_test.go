package switchover

import (
	"errors"
	"fmt"
	"os"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestMatchOffers(t *testing.T) {
	for offer, want := range map[string]string{
		"B key v1": "AB<nil>", "": "not running on cp2", "B key v2": "cp2 has keelson v2", "B other v1": "cp2 has a different",
	} {
		got := fmt.Sprint(newMove(2, false, "").matchOffers(map[string]string{keyReady + "cp1": "A key v1", keyReady + "cp2": offer}, "key v1"))
		if !testaid.Shows(t, got, want) {
			t.Errorf("%q: got %s, want %s", offer, got, want)
		}
	}
}

func TestSortMembers(t *testing.T) {
	at := func(urls ...string) []string { return urls }
	for want, other := range map[string]*pb.Member{
		"[{a https://10.0.0.1:2380} {b https://[fd00::2]:2380}] 1 <nil>": {Name: "a", PeerURLs: at("https://10.0.0.1:2380")},

		"still joining":       {Name: "a", PeerURLs: at("https://10.0.0.1:2380"), IsLearner: true},
		"with an IP address":  {Name: "a", PeerURLs: at("https://a.example.com:2380")},
		"not a single https":  {Name: "a", PeerURLs: at("http://10.0.0.1:2380")},
		"members are named b": {Name: "b", PeerURLs: at("https://10.0.0.1:2380")},
	} {
		got := fmt.Sprint(sortMembers([]*pb.Member{{ID: 7, Name: "b", PeerURLs: at("https://[fd00::2]:2380")}, other}, 7))
		if !testaid.Shows(t, got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestCheckStopped(t *testing.T) {
	m := newMove(3, false, stageBegun)
	for _, tt := range []struct {
		revision       int64
		fence, members int
		accepted       bool
	}{{1, 0, 3, true}, {2, 0, 3, false}, {0, 0, 3, false}, {1, 1, 3, false}, {1, 0, 4, false}} {
		err := m.checkStopped(mvcc.State{Revision: tt.revision, Alarms: []mvcc.Alarm{{Member: uint64(m.fence(tt.fence))}}}, tt.members)
		if (err == nil) != tt.accepted {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

// TestResumeOfChangedNode also follows the advice, which is to undo the change.
func TestResumeOfChangedNode(t *testing.T) {
	root := t.TempDir()
	p := &Plan{Machine: &Machine{Root: root}, journal: journal{Kubeadm: true, Etcd: true, Old: root, Cluster: newMove(3, false, stageVoted)}}
	testaid.Must(t, errors.Join(os.Mkdir(root+"/member", 0o700), p.retireOld(), p.record(false, true)))
	for i, tt := range []struct {
		change func() error
		want   error
	}{
		{p.restoreOld, ErrByHand},
		{p.retireOld, nil},
		{func() error { return write(root+apiManifest, "--etcd-servers="+endpoint) }, ErrByHand},
		{func() error { return remove(root + apiManifest) }, nil},
	} {
		testaid.Must(t, tt.change())
		if _, err := NewPlan(t.Context(), p.Machine, true); !errors.Is(err, tt.want) {
			t.Errorf("change %d: got %v, want %v", i, err, tt.want)
		}
	}
}

func TestWithoutSetting(t *testing.T) {
	for text, want := range map[string]string{
		"a: b\n\n#join: c\njoin: d\n": "a: b\n\n#join: c\n",
		"a: b\njoin:\n  - c\n":        "a: b\n",
		"{a: b, join: c}":             "{a: b}\n",
		"a:   b":                      "a:   b",
	} {
		if got, err := withoutSetting(text, "join"); got != want || err != nil {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
