package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// incident is a fault or a procedure. It may leave the site unhealthy, because the operator then follows the advice.
// It must leave the wanted machines switched on and the links whole.
type incident struct {
	name   string
	weight int
	play   func(*actor)
	fits   func(*world) bool // nil: always
	scope  scope
}

type scope int

const (
	machines  scope = iota // it takes the machines that it needs, and may overlap with any other incident
	wholeSite              // it takes all machines, so only incidents of the network overlap with it
	outside                // it takes no machine
	calm                   // it needs a healthy site to itself
)

var incidents = []incident{
	{"kill", 3, (*actor).kill, nil, machines},
	{"restart", 4, (*actor).restart, nil, machines},
	{"reboot", 4, (*actor).reboot, nil, machines},
	{"blackout", 2, (*actor).blackout, nil, wholeSite},
	{"months-off", 1, (*actor).monthsOff, nil, calm},
	{"partition", 6, (*actor).partition, isCluster, outside},
	{"move-leader", 2, (*actor).moveLeader, isCluster, outside},
	{"bucket-away", 5, (*actor).bucketAway, usesBucket, outside},
	{"tolerated-loss", 2, (*actor).toleratedLoss, isCluster, calm},
	{"aged-leases", 1, (*actor).agedLeases, nil, calm},

	{"lost-disk", 3, (*actor).lostDisk, hasBackup, machines},
	{"lost-disks", 3, (*actor).lostDisks, hasBackup, wholeSite},
	{"lost-machines", 4, (*actor).lostMachines, canMove, wholeSite},
	{"mistaken-recovery", 2, (*actor).mistakenRecovery, showsLife, calm},
	{"restore", 2, (*actor).restoreEarlier, nil, calm},
	{"clone", 2, (*actor).clone, nil, calm},
	{"revert", 2, (*actor).revert, hasBackup, calm},

	{"new-address", 2, (*actor).newAddress, nil, wholeSite},
	{"grow", 6, (*actor).grow, canGrow, wholeSite},
	{"shrink", 2, (*actor).shrink, canShrink, wholeSite},
	{"replace", 4, (*actor).replace, isCluster, machines},
	{"rolling-replacement", 3, (*actor).rollingReplacement, isCluster, wholeSite},
	{"deleted-node", 3, (*actor).deletedNode, isCluster, machines},
	{"retired-boots", 14, (*actor).retiredBoots, hasRetired, machines},
	{"retired-beside-reboot", 6, (*actor).retiredBesideReboot, hasReplaced, calm},
	{"retired-beside-join", 6, (*actor).retiredBesideJoin, hasReplaced, calm},
	{"refused-return", 2, (*actor).refusedReturn, canShrink, calm},
	{"old-nodes-return", 6, (*actor).oldNodesReturn, hasOutlived, calm},
	{"playbook", 8, (*actor).playbook, hasOnlyWanted, calm},
	{"reboots-without-nodes", 2, (*actor).rebootsWithoutNodes, hasSpare, calm},
	{"lingering", 3, (*actor).lingering, hasSpare, calm},
	{"repeated-removal", 3, (*actor).repeatedRemoval, hasSpare, calm},
	{"longer-retention", 2, (*actor).longerRetention, nil, wholeSite},

	{"dead-disks", 2, (*actor).deadDisks, canStartEmpty, calm},
	{"renamed-hosts", 2, (*actor).renamedHosts, isTidy, calm},
	{"reinstalled-systems", 2, (*actor).reinstalledSystems, isTidy, calm},
	{"moved-disks", 2, (*actor).movedDisks, isTidy, calm},
	{"changed-path", 2, (*actor).changedPath, canStartEmpty, calm},
	{"rollback", 3, (*actor).rollback, isTidy, calm},
	{"missing-mount", 2, (*actor).missingMount, canStartEmpty, calm},
	{"reset", 2, (*actor).reset, canStartEmpty, calm},
	{"etcd-restore", 2, (*actor).etcdRestore, canStartEmpty, calm},
	{"drill", 3, (*actor).drill, canShare, calm},
	{"second-site", 3, (*actor).secondSite, canShare, calm},
	{"shorter-retention", 2, (*actor).shorterRetention, sharesRetention, calm},
	{"restart-in-outage", 2, (*actor).restartInOutage, backsUpToBoth, calm},
	{"quiet-spell", 1, (*actor).quietSpell, expiresSoon, calm},
	{"purge", 2, (*actor).purgedSecret, isTidy, calm},
	{"restore-purged", 2, (*actor).restorePurged, canStartEmpty, calm},
	{"long-outage", 2, (*actor).longOutage, shipsToBucket, calm},
	{"outage-without-volume", 2, (*actor).outageWithoutVolume, shipsAlone, calm},
	{"long-downtime", 1, (*actor).longDowntime, isCluster, calm},
	{"stale-survivor", 1, (*actor).staleSurvivor, hasWitness, calm},
	{"witness-away", 1, (*actor).witnessAway, hasWitness, calm},
	{"new-witness", 1, (*actor).newWitness, hasWitness, calm},
}

// transient are the incidents after which all must be well without the operator, who only registers deleted Nodes again.
var transient = []string{"kill", "restart", "reboot", "blackout", "months-off", "partition", "move-leader", "bucket-away", "tolerated-loss",
	"mistaken-recovery", "clone", "deleted-node", "drill", "quiet-spell", "purge", "long-outage", "long-downtime", "witness-away",
	"aged-leases"}

func isCluster(w *world) bool  { return w.site.nodes > 1 }
func usesBucket(w *world) bool { return w.site.hasRemoteBackup() || w.site.witness }
func hasBackup(w *world) bool  { return w.backups.newest > 0 }
func canMove(w *world) bool {
	return hasBackup(w) && w.site.hasRemoteBackup() && w.site.continuous != onDisk
}
func canGrow(w *world) bool     { return w.site.nodes < 5 && w.site.continuous != onDisk }
func canShrink(w *world) bool   { return w.site.nodes > 2 }
func hasOutlived(w *world) bool { return len(w.with(outlived)) > 0 }
func hasRetired(w *world) bool  { return len(w.with(retired, dead, gone)) > 0 }

// hasReplaced reports whether a cluster of three or five has all its machines, and retired ones that are off.
func hasReplaced(w *world) bool {
	isOn := func(m *machine) bool { return m.on }
	return w.site.nodes > 2 && w.site.nodes%2 == 1 && len(w.with(retired)) > 0 && !slices.ContainsFunc(w.with(retired, dead, gone), isOn)
}

// showsLife reports whether a machine that is cut off from the other nodes can tell that they serve.
func showsLife(w *world) bool {
	return w.site.witness && w.site.nodes == 2 || w.site.nodes > 2 && w.site.continuous == inBucket
}

// actor plays one incident.
type actor struct {
	*world
	random *rand.Rand
	taken  []*machine
}

// takeAll reserves machines until the incident ends.
func (a *actor) takeAll(all []*machine) []*machine {
	for _, m := range all {
		m.busy = true
	}
	a.taken = append(a.taken, all...)
	return shuffled(a.random, all)
}

// take waits for a wanted machine that no other incident uses. It prefers the leader, whose faults matter most.
func (a *actor) take() *machine {
	for ; ; a.sleep(time.Second) {
		leader := slices.IndexFunc(a.machines, func(m *machine) bool { return m.role == wanted && m.leads() })
		if a.maybe() && leader >= 0 && a.machines[leader].role == wanted && !a.machines[leader].busy {
			return a.takeAll(a.machines[leader : leader+1])[0]
		}
		if free := slices.DeleteFunc(a.with(wanted), isBusy); len(free) > 0 {
			return a.takeAll([]*machine{oneOf(a.random, free...)})[0]
		}
	}
}

func (m *machine) leads() bool {
	got := call(m, func(ctx context.Context, l *localClient) (*pb.StatusResponse, error) {
		return pb.NewMaintenanceClient(l.ClientConn).Status(ctx, &pb.StatusRequest{})
	})
	return got != nil && got.Leader == got.Header.MemberId
}

func isBusy(m *machine) bool { return m.busy }

func shuffled[T any](random *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (a *actor) maybe() bool { return a.random.IntN(2) == 0 }

// pause lets up to limit pass.
func (a *actor) pause(limit time.Duration) { a.sleep(time.Duration(a.random.Int64N(int64(limit)))) }

// outage is pause for a broken link. Some end just when a server stops, so that it starts in another world than it has left.
func (a *actor) outage(limit time.Duration) {
	var stopped <-chan struct{}
	if a.maybe() {
		stopped = a.stopped
	}
	over := time.After(time.Duration(a.random.Int64N(int64(limit))))
	a.unlocked(func() {
		select {
		case <-stopped:
		case <-over:
		}
	})
}

func (a *actor) bootAll(all []*machine) {
	for _, m := range shuffled(a.random, all) {
		m.boot()
		a.pause(10 * time.Second)
	}
}

// provision boots a new machine, which has the package and the token.
func (a *actor) provision() *machine {
	m := a.takeAll([]*machine{a.newMachine(wanted)})[0]
	a.prepare(m)
	return m
}

func (a *actor) prepare(m *machine) {
	m.joinArgs = []string{}
	a.configure(m, a.site.templated)
	m.boot()
}

func (a *actor) kill() {
	if m := a.take(); m.service != nil {
		a.note("%s: kill -9", m)
		a.world.kill(m.service)
		a.sleep(restartPause)
		m.service = nil
		m.start()
	}
}

func (a *actor) restart() {
	if m := a.take(); m.enabled {
		a.note("%s$ systemctl stop keelson", m)
		m.stop()
		a.pause(30 * time.Second)
		a.note("%s$ systemctl start keelson", m)
		m.start()
	}
}

// reboot may come with a cloud controller that deletes the Node of a machine that is off.
func (a *actor) reboot() {
	m := a.take()
	a.powerOff(m)
	if isCluster(a.world) && a.maybe() {
		a.clients.deleteNode(m)
	}
	a.pause(time.Minute)
	m.boot()
}

func (a *actor) blackout() {
	all := a.with(wanted)
	a.powerOff(all...)
	a.pause(time.Minute)
	a.bootAll(all)
}

func (a *actor) monthsOff() {
	all := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return !m.on })
	a.powerOff(all...)
	a.sleep(time.Duration(1+a.random.IntN(200)) * 24 * time.Hour)
	a.bootAll(all)
}

func adapters(machines []*machine) (all []*adapter) {
	for _, m := range machines {
		all = append(all, m.adapter)
	}
	return all
}

// isolate cuts some machines off from the others, but not from the bucket.
func (a *actor) isolate(some []*machine) (heal func()) {
	a.note("%v are cut off", some)
	others := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return slices.Contains(some, m) })
	restore := a.net.cut(adapters(some), adapters(others))
	return func() {
		a.note("%v are connected again", some)
		restore()
	}
}

func (a *actor) partition() {
	all := shuffled(a.random, a.with(wanted))
	defer a.isolate(all[:1+a.random.IntN(max(len(all)/2, 1))])()
	a.outage(90 * time.Second)
}

func (a *actor) moveLeader() {
	for _, m := range a.with(wanted) {
		call(m, func(ctx context.Context, l *localClient) (*pb.MoveLeaderResponse, error) {
			list, err := pb.NewClusterClient(l.ClientConn).MemberList(ctx, &pb.MemberListRequest{})
			if err != nil {
				return nil, err
			}
			return pb.NewMaintenanceClient(l.ClientConn).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: oneOf(a.random, list.Members...).ID})
		})
	}
}

// bucketAway is an outage of the provider or of the uplink. A backup on a disk must not notice it.
func (a *actor) bucketAway() {
	a.note("the bucket is away")
	defer a.note("the bucket is back")
	if a.maybe() {
		a.bucket.refuses++
		defer func() { a.bucket.refuses-- }()
	} else {
		defer a.net.cut([]*adapter{a.bucket.adapter}, adapters(a.machines))()
	}
	a.outage(3 * time.Minute)
	if m := a.with(wanted)[0]; a.site.continuous == onDisk && !m.busy && a.destroyed == 0 && a.serving() != nil {
		a.takeAll([]*machine{m})
		a.awaitShipping(m, 2*time.Minute)
	}
}

// toleratedLoss takes keelson status at its word.
func (a *actor) toleratedLoss() {
	all := shuffled(a.random, a.with(wanted))
	lost := append(slices.DeleteFunc(a.with(retired, dead, gone), func(m *machine) bool { return !m.on }), all[:a.tolerates]...)
	a.powerOff(lost...)
	if !a.within(time.Minute, func() bool { return a.clients.put(all[len(all)-1], "") }) {
		a.fail(ruleTolerance, "the cluster could lose %d, and accepts no write without %v", a.tolerates, lost)
	}
	a.bootAll(all[:a.tolerates])
}

// destroy switches off machines whose data will not come back.
func (a *actor) destroy(all []*machine) {
	a.destroyed += len(all)
	a.powerOff(all...)
}

func (a *actor) loseDisks(all ...*machine) {
	a.destroy(all)
	for _, m := range all {
		m.wipe("/var/lib/keelson")
	}
	a.pause(30 * time.Second)
	a.bootAll(all)
}

func (a *actor) lostDisk()  { a.loseDisks(a.take()) }
func (a *actor) lostDisks() { a.loseDisks(a.with(wanted)...) }

// lostMachines loses a majority or all, and perhaps the others' data disks. New machines get the /etc/keelson of the old ones.
func (a *actor) lostMachines() {
	all := shuffled(a.random, a.with(wanted))
	lost := all[:oneOf(a.random, (len(all)+1)/2, len(all)/2+1, len(all))]
	a.destroy(lost)
	if rest := all[len(lost):]; len(rest) > 0 && a.maybe() {
		a.loseDisks(rest...)
	}
	for _, old := range lost {
		old.role = outlived
		m := a.provision()
		a.configure(m, true)
		m.copySettings(old)
		if !isCluster(a.world) {
			m.enabled, m.joinArgs = true, nil
			m.start()
		}
	}
}

// mistakenRecovery is an operator who takes a firewall for the loss of the other machines.
func (a *actor) mistakenRecovery() {
	m := oneOf(a.random, a.with(wanted)...)
	defer a.isolate([]*machine{m})()
	a.sleep(30 * time.Second)
	if out, _ := m.run("join", "--recover", "--yes"); strings.Contains(out, "This node serves alone") {
		a.fail(ruleOneCluster, "%s has recovered a cluster that is alive", m)
	}
}

// restoreEarlier goes back to a snapshot that was saved by hand.
func (a *actor) restoreEarlier() {
	m := oneOf(a.random, a.with(wanted)...)
	file := fmt.Sprintf("%s/before-%d.db", m.root, len(a.played.steps))
	saved := maps.Clone(a.clients.acked)
	if _, ok := m.run("snapshot", "save", file); !ok {
		a.fail(ruleAdvice, "a healthy site saves no snapshot")
	}
	a.pause(30 * time.Second)
	a.restored = saved
	for key, done := range a.clients.acked {
		_, isSaved := saved[key]
		done.backedUp = done.backedUp && isSaved
		a.clients.acked[key] = done
	}
	if !a.restore(m, file) {
		a.fail(ruleAdvice, "a sound snapshot is not restored")
	}
}

// clone boots a copy of a running machine, with another address. It must leave the site alone.
func (a *actor) clone() {
	original, m := oneOf(a.random, a.with(wanted)...), a.newMachine(stray)
	a.note("%s is a clone of %s", m, original)
	a.lineage.copied = true
	synctest.Wait()
	takeImage(original.root + "/var").writeTo(m.root + "/var")
	m.copySettings(original)
	if _, err := os.Stat(filepath.Join(m.dataDir(), layout.Raft)); err == nil && !isCluster(a.world) {
		m.set("snapshot-schedule", "none") // docs/backup.md: the clone of a whole Raft cluster must not share its snapshots
	}
	m.enabled = true
	m.boot()
	a.pause(2 * time.Minute)
	a.powerOff(m)
}

// revert returns all machines, or one of several, to a snapshot of the virtual machine.
func (a *actor) revert() {
	all := shuffled(a.random, a.with(wanted))
	if len(all) > 2 && a.maybe() {
		all = all[:1]
	}
	a.note("%v get a snapshot", all)
	synctest.Wait()
	images := map[*machine]image{}
	for _, m := range all {
		images[m] = takeImage(m.dataDir())
	}
	a.sleep(10 * time.Second)
	a.pause(time.Minute)
	a.powerOff(all...)
	a.note("%v are reverted", all)
	for m, im := range images {
		im.writeTo(m.dataDir())
	}
	a.rewound = len(all) == a.site.nodes
	a.bootAll(all)
}

func (a *actor) newAddress() {
	all := shuffled(a.random, a.with(wanted))
	all = all[:oneOf(a.random, 1, len(all))]
	a.powerOff(all...)
	for _, m := range all {
		a.readdress(m)
	}
	a.bootAll(all)
	for _, m := range all {
		if isCluster(a.world) && m.joinArgs == nil {
			m.joinArgs = addressesOf(a.with(wanted))
			m.join()
		}
	}
}

// readdress gives m a new address, which the operator also puts into each keelson join that has yet to succeed.
func (w *world) readdress(m *machine) {
	old := m.ip.String()
	m.ip = w.newAddress()
	for _, other := range w.machines {
		if i := slices.Index(other.joinArgs, old); i >= 0 {
			other.joinArgs[i] = m.ip.String()
		}
	}
}

func (a *actor) grow() {
	before := a.site.nodes
	a.site.nodes = map[int]int{1: oneOf(a.random, 2, 3, 3), 2: 3, 3: 5, 4: 5}[before]
	if a.site.nodes == 2 && a.maybe() {
		a.site.witness = true
		a.configure(a.with(wanted)[0], true)
	}
	byList := before == 1 || a.maybe()
	for range a.site.nodes - before {
		if m := a.provision(); !byList {
			m.joinAny()
		}
	}
	switch {
	case byList:
		a.found(shuffled(a.random, a.with(wanted)))
	case slices.ContainsFunc(a.with(wanted), func(m *machine) bool { return m.joinArgs != nil }):
		a.awaitsResize = true
	default:
		a.resize()
	}
}

// shrink follows the manual's procedure for each machine.
func (a *actor) shrink() {
	all := shuffled(a.random, a.with(wanted))
	for _, m := range all[:oneOf(a.random, 1, 2, 2)] {
		if !a.clients.deleteNode(m) {
			return
		}
		if _, ok := all[len(all)-1].run("member", "remove", m.handle()); !ok {
			return
		}
		a.site.nodes--
		a.declareGone(m, "while it ran")
		a.pause(10 * time.Second)
		a.powerOff(m)
	}
	a.resize()
}

// isLastMember reports whether no other machine has the data. The loss of all members is lostMachines, which needs a remote backup.
func (a *actor) isLastMember(old *machine) bool {
	return !slices.ContainsFunc(a.with(wanted), func(m *machine) bool { return m != old && m.enabled && m.joinArgs == nil })
}

// replace is a machine that dies with its disk intact. Its Node may be deleted before the operator names it in some way.
func (a *actor) replace() {
	old := a.take()
	if a.isLastMember(old) {
		return
	}
	a.destroyed++
	old.role = dead // before time passes, or an overlapping replacement would count on it
	a.powerOff(old)
	if a.destroyed > a.tolerates {
		old.role = outlived
	}
	m := a.provision()
	if a.maybe() && a.clients.deleteNode(old) {
		a.sleep(15 * time.Second)
	}
	how, words := oneOf(a.random, "by name", "by URL", "with --replace"), map[string]string{"by name": old.handle(), "by URL": old.peerURL()}
	if member := a.serving(); member == nil || how == "with --replace" {
		m.replaces = []*machine{old}
	} else if _, ok := member.run("member", "remove", words[how]); ok {
		a.declareGone(old, how)
	}
	m.joinAny()
}

// rollingReplacement is a tool such as Cluster API, which only deletes the Node and stops the machine.
func (a *actor) rollingReplacement() {
	all := shuffled(a.random, a.with(wanted))
	for _, old := range all[:oneOf(a.random, 1, min(len(all), 3))] {
		if a.isLastMember(old) {
			return
		}
		m := a.provision()
		joined := m.joinAny() && a.clients.register(m, m.name, true)
		a.sleep(10 * time.Second)
		joined = joined && a.clients.deleteNode(old)
		a.sleep(5 * time.Second)
		old.role = retired
		a.powerOff(old)
		if !joined {
			a.destroyed++
			return
		}
		a.sleep(15 * time.Second)
	}
}

// deletedNode deletes the Node of a running machine. It comes back by itself, as a worker, or for another machine.
func (a *actor) deletedNode() {
	m := a.take()
	a.clients.deleteNode(m)
	a.pause(40 * time.Second)
	owner := m
	if a.random.IntN(3) == 0 {
		owner = a.newMachine(stray)
	}
	controlPlane := owner == m && a.maybe()
	if a.clients.register(owner, m.name, controlPlane) {
		a.note("the Node %s is registered for %s; control plane: %t", m, owner, controlPlane)
	}
}

// retiredBoots switches the old machines on by accident. They stay on, because nobody notices.
func (a *actor) retiredBoots() {
	off := slices.DeleteFunc(a.with(retired, dead, gone), func(m *machine) bool { return m.on || m.busy || !m.enabled })
	for _, m := range a.takeAll(off) {
		a.bootRetired(m)
		a.pause(10 * time.Second)
	}
	a.sleep(30 * time.Second)
}

// retiredBesideReboot boots the retired machines while a place is free, which belongs to a machine that only reboots.
func (a *actor) retiredBesideReboot() {
	m := a.take()
	a.powerOff(m)
	a.clients.deleteNode(m)
	a.sleep(20 * time.Second)
	a.expectRetiredOut()
	m.boot()
	if !a.within(time.Minute, func() bool { return a.clients.put(m, "") }) {
		a.fail(ruleMember, "%s has not got its place back", m)
	}
}

// retiredBesideJoin boots the retired machines in the middle of the next replacement.
func (a *actor) retiredBesideJoin() {
	replaced := a.background(func() {
		a.takeAll(a.with(wanted))
		a.rollingReplacement()
	})
	a.pause(20 * time.Second)
	a.expectRetiredOut()
	a.await(replaced)
}

// refusedReturn declares a machine gone by mistake, perhaps just after it has begun to rejoin. The operator then adds it again.
func (a *actor) refusedReturn() {
	m := a.take()
	a.powerOff(m)
	a.clients.deleteNode(m)
	a.sleep(20 * time.Second)
	word := m.handle()
	m.hasUsedName, a.mistaken = true, true
	if a.maybe() {
		id, _, err := raftlog.Identify(m.dataDir())
		check(errors.Join(err, memberfile.Return(m.dataDir(), id.Node)))
	}
	if _, ok := a.serving().run("member", "remove", word); !ok {
		a.fail(ruleAdvice, "a removed member cannot be declared gone")
	}
	m.boot()
	a.sleep(30 * time.Second)
	if out, _ := m.quietly("status"); !strings.Contains(out, "stays out") || m.service != nil {
		a.fail(ruleGone, "%s was declared gone, and its status is: %s", m, out)
	}
}

// expectRetiredOut boots the machines that have been retired so far. None may get new data.
func (a *actor) expectRetiredOut() {
	old := slices.DeleteFunc(a.with(retired), func(m *machine) bool { return !m.enabled || m.busy || m.on || m.forgotten && m.isBlank() })
	secret := fmt.Sprint(a.random.Uint64())
	a.within(time.Minute, func() bool { return a.clients.put(a.clients.anyMachine(), secret) })
	for _, m := range old {
		if m.forgotten {
			m.boot()
		} else {
			a.bootRetired(m)
		}
	}
	a.sleep(30 * time.Second)
	for _, m := range old {
		if file := takeImage(m.dataDir()).find(secret); file != "" {
			a.fail(ruleGone, "%s has a successor, and has a Secret from after its retirement in %s", m, file)
		}
	}
	a.powerOff(old...)
}

// isBlank reports whether m's disk has no trace of a membership. Only the cluster can recognize it then.
func (m *machine) isBlank() bool {
	_, isMember, err := raftlog.Identify(m.dataDir())
	return err == nil && !isMember && memberfile.Load(m.dataDir()).Former == 0
}

// oldNodesReturn boots machines that were taken for lost. They must leave the site and its backup alone.
func (a *actor) oldNodesReturn() {
	old := shuffled(a.random, a.with(outlived))
	old = old[:1+a.random.IntN(len(old))]
	if len(old) > 1 { // as a majority, they can serve and make backups
		a.lineage.copied, a.split = true, true
	}
	a.bootAll(old)
	a.sleep(10 * time.Second)
	a.expectHeldBack(old)
	a.pause(2 * time.Minute)
	a.powerOff(old...)
}

// longerRetention changes a setting on all wanted machines, one at a time.
func (a *actor) longerRetention() {
	a.retention += 20
	for _, m := range a.with(wanted) {
		a.note("%s gets snapshot-retention: %d", m, a.retention)
		m.set("snapshot-retention", fmt.Sprint(a.retention))
		if m.enabled {
			m.restart()
		}
	}
	a.bucket.keeps = a.retention
}
