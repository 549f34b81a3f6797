package controlplanes

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

var (
	mebibytes = flag.Int("mib", 1, "the size of the data in TestPause")
	hold      = flag.Duration("hold", 0, "how long TestByHand keeps the nodes running")
)

const status = "keelson status"

var moveTo = map[string]string{"keelson": "keelson migrate --yes", "etcd": "keelson migrate --yes --back"}

// says runs a command, whose output must match as in testaid.Shows.
func (n *node) says(command string, want ...string) {
	n.t.Helper()
	out, _ := n.try(command)
	if !testaid.Shows(n.t, out, want...) {
		n.t.Errorf("%s: %s: want %q in\n%s", n.name, command, want, out)
	} else if strings.Contains(command, "--yes") {
		n.t.Logf("%s: %s\n%s", n.name, command, out[max(0, strings.Index(out, "   0 s  ")):])
	}
}

// together runs a command on several nodes at once.
func together(nodes []*node, command string, want ...string) {
	nodes[0].t.Helper()
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { n.says(command, want...) })
	}
	all.Wait()
	if nodes[0].t.Failed() {
		nodes[0].t.FailNow()
	}
}

func (l *load) move(to string) {
	l.t.Helper()
	together(l.nodes, moveTo[to], "The cluster runs on "+to+" after", "~cannot check")
	l.check(to)
}

// moveInTurn starts on the first node, and continues as keelson status on the last one advises.
func (l *load) moveInTurn(to, command string) {
	var first sync.WaitGroup
	first.Go(func() { l.nodes[0].says(moveTo[to], "The cluster runs on "+to+" after") })
	harness.Eventually(l.t, "status names the missing nodes", func() bool {
		out, _ := l.nodes[2].try(status)
		return strings.Contains(out, "run "+command+" on cp2, cp3.")
	})
	together(l.nodes[1:], command+" --yes", "The cluster runs on "+to+" after", "~cannot check")
	first.Wait()
	l.check(to)
}

// awaitHealth waits until keelson status finds no problem on any node.
func (r *rig) awaitHealth() {
	var out string
	defer func() { r.t.Log(out) }()
	for _, n := range r.nodes {
		harness.Eventually(r.t, n.name+" is healthy", func() bool {
			var err error
			out, err = n.try(status)
			return err == nil && strings.Contains(out, " s behind")
		})
	}
}

// TestMove follows the manual: to keelson, back, and to keelson again.
func TestMove(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		const section = "Several control plane nodes"
		page := docspage.Open(t, "docs/migration.md", section)
		moveTo["keelson"] = page.Take(t, section, "keelson migrate") + " --yes"
		l, first := r.startLoad(), r.nodes[0]
		first.says("keelson migrate --dry-run", "cp1, cp2, cp3", "Nothing was changed")
		settings := first.run("cat /etc/keelson/*")
		first.says(status, "runs on etcd", "~start it")
		first.run("echo 'The import or restore into this directory has not ended. Run it again.' >/var/lib/keelson/keelson.db") // as a power cut leaves it
		l.moveInTurn("keelson", "keelson migrate")
		r.awaitHealth()
		first.says(moveTo["keelson"], "already runs on keelson")
		l.moveInTurn("etcd", "keelson migrate --back")
		first.says(status, "runs on etcd", "~start it")
		first.checkNewEtcdMember()
		if now := first.run("cat /etc/keelson/*"); now != settings {
			t.Errorf("the way back leaves the settings\n%s", now)
		}
		l.move("keelson")
		r.awaitHealth()
		first.says(status, "can lose 1 node", "kept for 24 h", "~another store")
	})
}

// TestMoveAfterUnshipped checks that the continuous backup resumes although the previous attempt never wrote to it.
func TestMoveAfterUnshipped(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		l := r.startLoad()
		l.move("keelson")
		r.awaitHealth()
		l.move("etcd")
		r.host("chmod -R a-w shared")
		l.move("keelson")
		l.move("etcd")
		r.host("chmod -R u+w shared; chmod 777 shared")
		l.move("keelson")
		r.awaitHealth()
	})
}

// checkNewEtcdMember checks that a member which joins after the way back gets the writes that keelson has accepted.
// Only etcd 3.5 (see -etcd) depends on the Raft index for that.
func (n *node) checkNewEtcdMember() {
	n.run(etcdctl + ` endpoint status -w fields | grep -E '"RaftIndex" : [0-9]{5}'`)
	const count = " get --consistency=s --prefix --keys-only /load/keelson | grep -c /"
	harness.Eventually(n.t, "etcd accepts a member", func() bool {
		_, err := n.try(etcdctl + " member add new --learner --peer-urls=https://10.0.0.1:2390 >/run/added")
		return err == nil
	})
	n.run(`(set -a; . <(grep ^ETCD /run/added); cd ` + pki + `etcd
		exec etcd --data-dir=/var/tmp/new --listen-peer-urls=https://10.0.0.1:2390 --{listen,advertise}-client-urls=http://127.0.0.1:2389 \
			--peer-cert-file=peer.crt --peer-key-file=peer.key --peer-trusted-ca-file=ca.crt) >/var/log/new 2>&1 &`)
	n.run(etcdctl + " put joined yes")
	harness.Eventually(n.t, "the new member has caught up", func() bool {
		_, err := n.try("etcdctl --endpoints=127.0.0.1:2389 get --consistency=s joined | grep yes")
		return err == nil
	})
	if got, _ := n.try("etcdctl --endpoints=127.0.0.1:2389" + count); got != n.run(etcdctl+count) {
		n.t.Fatalf("the new member has only this many of keelson's writes: %s", got)
	}
	n.run(etcdctl + " member remove $(read -r _ id _ </run/added; echo $id)")
}

func (r *rig) reboot() {
	for _, n := range r.nodes {
		n.kill()
	}
	for _, n := range r.nodes {
		n.boot()
	}
}

// upgrade checks the manifests that kubeadm upgrade writes. Only its dry run works without a kubelet.
func (n *node) upgrade() {
	n.run(`kubeadm init phase kubelet-start --config=/etc/kubeadm.yaml
		kubeadm init phase upload-config kubelet --config=/etc/kubeadm.yaml
		kubeadm init phase bootstrap-token --config=/etc/kubeadm.yaml
		kubectl -n kube-system create serviceaccount default
		kubectl -n kube-system run kube-apiserver-cp1 --image=none --labels=component=kube-apiserver,tier=control-plane \
			--annotations=kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint=10.0.0.1:6443 --overrides='{"spec":{"nodeName":"cp1"}}'`)
	n.says("kubeadm upgrade node phase control-plane --dry-run", "--etcd-servers=unix:///run/keelson/keelson.sock", "path: /run/keelson", "~etcd.yaml")
}

// TestRefusals checks that nothing stops unless every node is ready, and that a keelson that cannot start does no harm.
func TestRefusals(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		const unchanged, config = "Nothing was changed", " /etc/keelson/keelson.yaml"
		l, migrate, last := r.startLoad(), moveTo["keelson"], r.nodes[2]
		for _, tt := range []struct{ cause, fix, want string }{
			{"echo 'quota-backend-bytes: 1000' >>" + config, "sed -i '$d'" + config, "quota-backend-bytes: 1GiB"},
			{"mount -t tmpfs -o size=64k none /var/lib/keelson", "umount /var/lib/keelson", "free"},
			{"sed -i s/127.0.0.1/10.0.0.1/" + config, "sed -i s/10.0.0.1/127.0.0.1/" + config, "cannot listen on http://10.0.0.1:2381"},
			{"touch /etc/keelson/token", "mv /etc/keelson/token /var", "move it away"},
			{"kubectl label node cp1 node-role.kubernetes.io/control-plane-", "kubectl label node cp1 node-role.kubernetes.io/control-plane=", "3 members"},
		} {
			last.run(tt.cause)
			last.says(migrate+" --timeout=1s", tt.want, unchanged)
			last.run(tt.fix)
		}
		together(r.nodes[:2], migrate+" --timeout=5s", "not running on cp3", unchanged)
		last.kill()
		harness.Eventually(t, "the missing node is named", func() bool {
			out, _ := r.nodes[0].try(migrate + " --timeout=1s")
			return strings.Contains(out, "cannot reach etcd on cp3")
		})
		last.boot()
		l.check("etcd")

		for _, broken := range [][]*node{r.nodes, {last}} { // in the second round, the others begin the shared backup
			together(broken, "touch /etc/keelson-is-broken")
			together(r.nodes, migrate+" >/run/said 2>&1 || cat /run/said", "This node runs on etcd", "~keelson: the migration has not", "~has not left it")
			if len(broken) == 1 {
				last.says("cat /run/said", "cannot start on this node", "permission denied")
			}
			together(broken, "rm /etc/keelson-is-broken")
			l.check("etcd")
		}
		l.move("keelson")
		r.awaitHealth()
	})
}

// TestPause logs how long neither datastore accepts writes, and how long no API server does.
func TestPause(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		const size, writers = 4 << 10, 32
		c := r.nodes[0].client("etcd")
		var filling sync.WaitGroup
		for w := range writers {
			filling.Go(func() {
				value := make([]byte, size)
				for i := range *mebibytes << 20 / size / writers {
					_, _ = rand.Read(value)
					if _, err := c.Put(t.Context(), fmt.Sprint("/fill/", w, "/", i), string(value)); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		filling.Wait()
		testaid.Must(t, c.Close())
		l := r.startLoad()
		l.move("keelson")
		l.move("etcd")
	})
}

// TestByHand keeps the nodes running under load for a person, and then checks the writes.
func TestByHand(t *testing.T) {
	tier.Scheduled(t, "soak")
	if *hold == 0 {
		t.Skip("needs -hold")
	}
	onLayouts(t, func(t *testing.T, r *rig) {
		l := r.startLoad()
		t.Logf("In %s: cp1/enter COMMAND runs on a node; touch cp1/off powers it off, and rm cp1/off on; touch done checks the writes and exits.", r.dir)
		for end := time.Now().Add(*hold); time.Now().Before(end) && os.Remove(r.dir+"/done") != nil; time.Sleep(poll) {
			for _, n := range r.nodes {
				if exists(n.root + "/off") {
					n.kill()
				} else if n.init == nil {
					n.boot()
				}
			}
		}
		l.check(r.nodes[0].stores())
	})
}
