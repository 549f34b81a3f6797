package controlplanes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestFullEtcd leaves a tuned etcd that current keys have filled, so that no compaction could help.
func TestFullEtcd(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		const quota = "quota-backend-bytes=9000000"
		first := r.nodes[0]
		r.tuneEtcd(quota, "election-timeout=2000", "listen-metrics-urls=http://0.0.0.0:2381", "max-txn-ops=500")
		l := r.startLoad()
		c, filled := first.client("etcd"), 0
		harness.Eventually(t, "etcd is full", func() bool {
			filled++
			_, err := c.Put(t.Context(), fmt.Sprint("/fill/", filled), strings.Repeat("x", 500_000))
			return strings.Contains(fmt.Sprint(err), "space exceeded")
		})
		_ = c.Close()

		const messages = etcdctl + " alarm list | grep -c 'memberID:7741[0-9]\\{15\\} '"
		first.says(moveTo["keelson"]+" --timeout=2s", "not running on cp2, cp3", "Nothing was changed")
		first.says(messages, "0")
		first.run(moveTo["keelson"] + " >/dev/null & for i in $(seq 300); do " + messages + " && break; sleep .2; done; kill -9 $!")
		together(r.nodes[1:], moveTo["keelson"]+" --timeout=5s", "on cp1", "Nothing was changed")
		together(r.nodes, "touch /etc/keelson-is-broken")
		together(r.nodes, moveTo["keelson"], "This node runs on etcd")
		together(r.nodes, "rm /etc/keelson-is-broken; "+messages, "0")

		template := first.run("cat /etc/keelson/keelson.yaml")
		l.move("keelson")
		r.awaitHealth()
		r.nodes[1].says("curl -s 10.0.0.1:2381/metrics", "etcd_server_has_leader 1")
		first.says("keelson --print-config", "election-timeout: 2000", "max-txn-ops: 500")
		first.tryPreviousRelease("election-timeout: 2000", "max-txn-ops: 500")
		first.write("/var/tmp/source", template)
		first.run("keelson --check-config /var/tmp/source; cp /var/tmp/source /etc/keelson/keelson.yaml")
		first.run("systemctl stop keelson; systemctl start keelson")
		r.awaitHealth()

		first.run("for i in 1 2 3; do head -c 1000000 /dev/zero | etcdctl --endpoints=unix:///run/keelson/keelson.sock put /more/$i; done")
		const advised = "quota-backend-bytes=1073741824"
		file, alsoRig := "/etc/kubernetes/etcd.yaml.before-keelson", ""
		if r.k3s {
			file, alsoRig = "/etc/rancher/k3s/config.yaml", " /etc/k3s/etcd.yaml"
		}
		first.says("keelson migrate --back --dry-run", advised, file, "Nothing was changed")
		together(r.nodes, "sed -i s/"+quota+"/"+advised+"/ "+file+alsoRig)
		l.move("etcd")
	})
}

// tuneEtcd restarts etcd with further flags.
func (r *rig) tuneEtcd(flags ...string) {
	for _, n := range r.nodes {
		manifest := manifests + "etcd.yaml"
		if r.k3s {
			manifest = "/etc/k3s/etcd.yaml"
			n.write("/etc/rancher/k3s/config.yaml", "etcd-arg:\n- "+strings.Join(flags, "\n- "))
		}
		n.run(`sed -i 's|--listen-metrics-urls=.*|--` + strings.Join(flags, `\n    - --`) + `|' ` + manifest)
	}
	r.reboot()
	r.awaitAPIs()
}

// tryPreviousRelease checks that it reads the generated settings, and serves the node's data.
func (n *node) tryPreviousRelease(settings ...string) {
	n.host("install " + harness.PreviousBinary(n.t) + " bin/earlier")
	n.says(n.dir+"/bin/earlier --print-config", settings...)
	n.run("cd " + n.dir + "/bin; systemctl stop keelson; mount --bind earlier keelson; systemctl start keelson")
	n.run("etcdctl --endpoints=unix:///run/keelson/keelson.sock --command-timeout=1m put /earlier yes")
	n.run("umount -l " + n.dir + "/bin/keelson")
}
