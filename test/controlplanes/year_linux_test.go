package controlplanes

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

const keelsonctl = "etcdctl --endpoints=unix:///run/keelson/keelson.sock "

// year plays the changes of a cluster's machines, with the commands of docs/join.md and docs/cluster-recovery.md.
type year struct {
	*load
	machines                                       int
	add, replace, renumber, revive, rejoin, repair string
}

func newYear(l *load) *year {
	const add, renumber, repair = "Add or replace a node", "New addresses", "Point Kubernetes at keelson again"
	const replace, revive = "Replace a lost node", "When the majority is lost for good"
	// The other commands of these pages run in test/docs.
	command := func(page, section, prefix string) string { return docspage.Command(l.t, "docs/"+page, section, prefix) }
	return &year{
		load: l, machines: len(l.nodes),
		add:      command("join.md", add, "keelson join"),
		replace:  command("cluster-recovery.md", replace, "keelson join"),
		renumber: command("join.md", renumber, "keelson join"),
		revive:   command("cluster-recovery.md", revive, "keelson join --recover"),
		rejoin:   command("cluster-recovery.md", revive, "keelson join --rejoin"),
		repair:   command("join.md", repair, "keelson join"),
	}
}

// TestYear migrates a cluster, and then loses every machine in every way. After each step, it has all writes and no problem.
func TestYear(t *testing.T) {
	tier.Scheduled(t, "controlplanes-year")
	onLayouts(t, func(t *testing.T, r *rig) {
		y := newYear(r.startLoad())
		y.move("keelson")
		if !r.k3s {
			r.nodes[0].upgrade()
		}
		steps := []func(){y.rewire, y.rebootAll, y.replaceDead, y.renewRunning, y.reinstall, y.changeAddresses, y.loseTwo, y.loseAll}
		for _, step := range steps {
			step()
			y.check("keelson")
			r.awaitHealth()
			r.nodes[0].says(status, "can lose 1 node", "~cluster-size")
		}
	})
}

// does runs a command of keelson join, with a dry run before it and a repeat after it. Neither may change anything.
func (n *node) does(command string) {
	n.t.Helper()
	const state = "find /etc -type f -exec cksum {} +; ls /run/wanted"
	before := n.run(state)
	n.run(command + " --dry-run")
	if after := n.run(state); after != before {
		n.t.Fatalf("the dry run has changed\n%s\nto\n%s", before, after)
	}
	n.t.Logf("%s: %s\n%s", n.name, command, n.run(command+" --yes"))
	if again := n.run(command + " --yes -o json"); !strings.Contains(again, `"changed": false`) {
		n.t.Fatalf("%s: the second run of %s has done more:\n%s", n.name, command, again)
	}
}

// refuses checks that a command and its dry run fail alike.
func (n *node) refuses(command string, want ...string) {
	n.t.Helper()
	for _, mode := range []string{" --dry-run", " --yes"} {
		n.says(command+mode+" || echo refused", append(want, "refused", "Nothing was changed")...)
	}
}

// bare returns a new machine with the package's settings and the cluster's token.
func (r *rig) bare(number int) *node {
	n := r.newNode(number)
	n.write("/etc/keelson/keelson.yaml", docspage.Read(r.t, "packaging/keelson.yaml"))
	n.copyFromFirst("etc/keelson/token")
	return n
}

func (y *year) buy() *node {
	y.machines++
	return y.bare(y.machines)
}

// moveTo reboots the machine with another address.
func (n *node) moveTo(address string) {
	n.kill()
	n.address = address
	n.boot()
	n.run("ip neigh flush all")
	n.host("ip neigh flush all")
}

// enlist makes n the control plane node in place i, with the help of a member.
func (y *year) enlist(n *node, i int, command string, member *node) {
	n.does(strings.Replace(command, "10.0.0.1", member.address, 1))
	n.joinKubernetes(member)
	y.nodes[i] = n
	y.load.add(n)
	n.register()
}

// joinKubernetes is the distribution's own join.
func (n *node) joinKubernetes(member *node) {
	if n.k3s {
		n.install()
		return
	}
	n.copyFromFirst(sharedKeys)
	// Discovery by token would need a controller manager, and the later phases a kubelet.
	n.until("kubeadm join phase control-plane-prepare all --control-plane --discovery-file=" + member.root + "/etc/kubernetes/admin.conf")
}

// initKubernetes writes the files of a first node, with the cluster's keys and configuration.
func (n *node) initKubernetes(configuration string) {
	n.run("rm -f " + pki + "apiserver.* /etc/kubernetes/{controller-manager,scheduler,kubelet}.conf")
	if n.k3s {
		n.run("rm -f " + pki + "etcd/{server,peer}.*")
		n.install()
		return
	}
	n.copyFromFirst(sharedKeys)
	n.configure()
	n.write("/run/cluster.yaml", configuration)
	n.run(`sed '/^---/q' /etc/kubeadm.yaml | cat - /run/cluster.yaml >/run/kubeadm.yaml
		for phase in "certs all" "kubeconfig all" "control-plane all"; do kubeadm init phase $phase --config=/run/kubeadm.yaml; done`)
}

func (y *year) configuration() string {
	return y.nodes[0].run("kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration}")
}

// rewire follows status after a playbook has written its own files again.
func (y *year) rewire() {
	n := y.nodes[1]
	if n.k3s {
		n.run("rm " + k3sDropIn)
	} else {
		n.run(`for phase in "etcd local" "control-plane apiserver"; do kubeadm init phase $phase --config=/etc/kubeadm.yaml; done`)
	}
	n.says(status, "API on this machine may be down", "Run "+y.repair+" here")
	n.does(y.repair)
}

// rebootAll plays a cloud controller, which deletes the Node of each machine while it is off. The kubelet registers the
// Node again through the machine's own kube-apiserver, so that must serve first. Nobody runs a command of keelson.
func (y *year) rebootAll() {
	for i, n := range y.nodes {
		other := y.nodes[(i+1)%len(y.nodes)]
		other.until(`keelson member list -o json | grep '"kubernetes_node": "` + n.name + `"'`)
		n.kill()
		other.until("kubectl delete --ignore-not-found node " + n.name)
		other.until(status + " | grep 'was removed, because its Node " + n.name + "'")
		n.boot()
		y.awaitAPIs()
		n.register()
		n.until(keelsonctl + "member list | grep -c 'false$' | grep 3")
		other.until(status + " | grep 'has rejoined: its Node " + n.name + "'")
	}
}

func (y *year) replaceDead() {
	first, n := y.nodes[0], y.buy()
	n.refuses(y.replace, "cp3 is running")
	y.nodes[2].kill()
	n.refuses(y.add, "--replace=cp3")
	y.enlist(n, 2, y.replace, first)
	first.until("kubectl delete --ignore-not-found node cp3")
	first.says(moveTo["etcd"], "members have changed", "Nothing was changed")
}

// renewRunning has no command for the old machine: deleting its Node must be enough.
func (y *year) renewRunning() {
	first, old := y.nodes[0], y.nodes[1]
	y.enlist(y.buy(), 1, y.add, first)
	// The new kube-apiserver refuses requests until it has loaded the roles.
	first.until("kubectl delete --ignore-not-found node " + old.name)
	old.kill()
	first.until(status + " | grep 'former member cp2 will not rejoin'")
}

// reinstall puts a new system at the first machine's address.
func (y *year) reinstall() {
	old, n := y.nodes[0], y.buy()
	old.kill()
	n.moveTo(old.address)
	y.enlist(n, 0, y.add, y.nodes[1])
	n.until("kubectl delete --ignore-not-found node " + old.name)
}

func (y *year) changeAddresses() {
	configuration := y.configuration()
	for _, n := range y.nodes {
		n.kill()
	}
	for i, n := range y.nodes {
		n.moveTo(fmt.Sprint("10.0.1.", i+1))
		n.does(y.renumber)
	}
	for _, n := range y.nodes {
		n.initKubernetes(configuration)
		n.until("keelson member list | grep -c https://10.0.1. | grep 3")
	}
	y.load.add(y.nodes...)
}

// lose kills nodes once safe has returned. Writes that were acknowledged before that must survive, and later ones need not.
func (y *year) lose(nodes []*node, safe func()) (resume func()) {
	y.paused.Store(true)
	y.mu.Lock()
	written := map[string]map[string]string{"API": maps.Clone(y.written["API"]), "store": maps.Clone(y.written["store"])}
	y.mu.Unlock()
	safe()
	for _, n := range nodes {
		n.kill()
	}
	return func() {
		y.mu.Lock()
		defer y.mu.Unlock()
		y.written = written
		y.paused.Store(false)
	}
}

// loseTwo restarts no client: the survivor's kube-apiserver must serve new writes from its cache.
func (y *year) loseTwo() {
	first, late := y.nodes[0], y.nodes[2]
	const api = "pidof kube-apiserver"
	process := first.run(api)
	resume := y.lose(y.nodes[1:], func() { first.run(keelsonctl + "get caught-up") })
	first.until(status + " | grep -e '" + y.revive + "'")
	n := y.buy()
	n.refuses(y.revive+" "+first.address, y.revive+" on "+first.name)
	first.does(y.revive)
	resume()
	first.until("kubectl create configmap survived || :; kubectl get --raw '" + configMaps + "?resourceVersion=0' | grep -q survived")
	if now := first.run(api); now != process {
		y.t.Errorf("kube-apiserver was process %s, and is %s", process, now)
	}
	y.enlist(n, 1, y.rejoin, first)
	late.boot() // with its old data
	late.until(status + " | grep -e --rejoin")
	late.refuses(y.revive, "may have writes that the cluster lacks")
	late.does(strings.Replace(y.rejoin, "10.0.0.1", first.address, 1))
}

func (y *year) loseAll() {
	old, configuration := y.nodes[0], y.configuration()
	resume := y.lose(y.nodes, func() {
		old.run("kubectl create configmap last")
		old.until("keelson get --from=" + y.dir + "/shared -n default configmap/last")
	})
	first := y.buy()
	first.refuses(y.revive+" "+first.address, "/etc/keelson back")
	y.host("cp -r " + old.root + "/etc/keelson " + first.root + "/etc")
	first.does(y.revive)
	resume()
	first.initKubernetes(configuration)
	y.nodes[0] = first
	y.load.add(first)
	second := y.buy()
	y.host("cp -r " + old.root + "/etc/keelson " + second.root + "/etc")
	second.refuses(y.revive, first.name+" has restored this backup")
	y.enlist(second, 1, y.rejoin, first)
	y.enlist(y.buy(), 2, y.rejoin, first)
}

// TestGuide starts a cluster as docs/start/ha.md says, from a single server with data, and then makes mistakes.
func TestGuide(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onMachines(t, []string{"new", "by-hand"}, func(t *testing.T, r *rig) {
		const config = " /etc/keelson/keelson.yaml"
		found := docspage.Command(t, "docs/start/ha.md", "Start keelson", "keelson join")
		first, second, last := r.nodes[0], r.nodes[1], r.nodes[2]
		first.run("systemctl start keelson; " + keelsonctl + "put kept yes")
		first.refuses(found, "keelson token > /etc/keelson/token")
		first.run("keelson token > /etc/keelson/token")
		second.copyFromFirst("etc/keelson/token")
		last.copyFromFirst("etc/keelson/token")
		first.run("echo 'max-txn-ops: 321' >>" + config)
		for _, n := range []*node{second, first, last} {
			if strings.HasSuffix(t.Name(), "new") {
				n.does(found)
				if n == first {
					first.until(keelsonctl + "put grows yes")
					second.until("keelson --print-config | grep 'max-txn-ops: 321'")
				}
				continue
			}
			n.run(`printf '%s\n' 'listen-peer-urls: https://` + n.address + `:2380' 'cluster-size: 3' 'token-file: /etc/keelson/token' \
				'join: https://10.0.0.1:2380,https://10.0.0.2:2380,https://10.0.0.3:2380' >>` + config + `
				chown keelson /etc/keelson/token; systemctl stop keelson; systemctl enable --now --no-block keelson`)
		}
		check := func() {
			r.awaitHealth()
			together(r.nodes, keelsonctl+"get kept; "+status, "yes", "can lose 1 node")
		}
		check()
		first.says("keelson reset --yes", "run keelson join")

		last.run("systemctl stop keelson; rm -r /var/lib/keelson/raft")
		last.refuses("keelson join", "--rejoin")
		last.does("keelson join --rejoin")
		check()

		// A clone is refused whether or not its original runs, and then becomes a fourth node.
		clone := r.newNode(4)
		last.kill()
		r.host("cp -a cp3/var/lib/keelson cp4/var/lib; cp -a cp3/etc/{keelson,machine-id} cp4/etc")
		clone.run("systemctl start --no-block keelson")
		clone.refuses("keelson join", "may be a copy")
		clone.refuses("keelson join --rejoin", "--replace=cp3")
		last.boot()
		check()
		clone.refuses("keelson join --moved", "which runs at 10.0.0.3")
		clone.does("keelson join --rejoin")
		clone.run("keelson member leave")
		clone.kill()

		// The disk of a broken machine goes into a new one.
		heir := r.newNode(5)
		last.kill()
		r.host("cp -a cp3/var/lib/keelson cp5/var/lib; cp -a cp3/etc/keelson cp5/etc")
		heir.does("keelson join --moved")
		r.nodes[2] = heir
		check()

		first.kill()
		second.moveTo("10.0.0.1")
		first.moveTo("10.0.0.2")
		for _, n := range r.nodes {
			n.does("keelson join 10.0.0.1 10.0.0.2 10.0.0.5")
		}
		check()
		heir.until("keelson member list | grep '^cp1 .*https://10.0.0.2:2380'")

		// The only survivor has missed a write that the backup has.
		heir.kill()
		first.until(keelsonctl + "put /late yes")
		first.until("keelson get --from=" + r.dir + "/shared /late")
		first.kill()
		second.kill()
		heir.boot()
		heir.until("keelson join --recover --dry-run | grep 'backup is AHEAD'")
		heir.run("systemctl stop keelson; keelson restore --yes")
		heir.does("keelson join --recover")
		for _, n := range r.nodes[:2] {
			n.boot()
			n.does("keelson join --rejoin " + heir.address)
		}
		check()
		first.says(keelsonctl+"get /late", "yes")

		// A recovery was a mistake: the other nodes were only away. They wait for the operator, who lets them take writes again.
		first.kill()
		second.kill()
		heir.until("keelson join --recover --yes")
		heir.until(keelsonctl + "put /mistaken yes")
		heir.until("keelson get --from=" + r.dir + "/shared /mistaken")
		heir.kill()
		first.boot()
		second.boot()
		for _, n := range r.nodes[:2] {
			n.until(status + " 2>&1 | grep 'recovered while it was off'")
		}
		together(r.nodes[:2], "rm /var/lib/keelson/raft/claimed")
		first.until(keelsonctl + "put /newer yes")
		second.until(keelsonctl + "get /newer")
		heir.boot()
		heir.until(status + " | grep 'was recovered at'")
		first.refuses("keelson join --rejoin "+heir.address, "different clusters")
		heir.does("keelson join --rejoin " + first.address)
		together(r.nodes, keelsonctl+"get /newer", "yes")
	})
}
