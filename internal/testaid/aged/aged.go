// Package aged generates a store that has served a noisy cluster for a day, for tests and benchmarks.
//
// Each namespace has Deployments with their ReplicaSets, pods, Services, ConfigMaps, Secrets and
// policy reports. Controllers update the status of a few objects all day and that of all others
// occasionally, replace pods, renew Leases, and rewrite one large Argo CD application. People
// edit Deployments and ConfigMaps, and delete one namespace in the first hour. The store is
// compacted as kube-apiserver does it.
package aged

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/pkg/embed"
)

// Objects that questions can name.
const (
	Namespace = "team-1" // exists all day; its ConfigMap app-0 is deleted at noon
	Deleted   = "team-0"
	Large     = "/registry/argoproj.io/applications/team-2/platform"
)

// Size says how much to generate.
type Size struct {
	Objects, Versions, Edits  int
	Definitions               int // of custom resources, each with a schema of 90 kB
	LargeBytes, LargeVersions int
	Compactions               int
}

// Day is a small cluster at 2.3 writes a second, not counting Leases.
var Day = Size{Objects: 5000, Versions: 200_000, Edits: 300, Definitions: 30, LargeBytes: 1 << 20, LargeVersions: 1440, Compactions: 288}

// Times returns the size of a cluster that is n times as large and as busy.
func (s Size) Times(n int) Size {
	s.Objects, s.Versions, s.Edits, s.Definitions = n*s.Objects, n*s.Versions, n*s.Edits, n*s.Definitions
	return s
}

// Small is for tests.
var Small = Size{Objects: 300, Versions: 4000, Edits: 30, LargeBytes: 64 << 10, LargeVersions: 150, Compactions: 24}

// Store describes what was generated.
type Store struct {
	Start, End time.Time
	Leases     int // the number of their writes
}

type generator struct {
	Size
	Store
	random  *rand.Rand
	now     time.Time
	byKind  map[string][]*object
	doomed  []*object // the namespace Deleted, and then its contents
	written int
	queues  [16][]clientv3.Op // of this step; a key always uses the same one
}

// Generate fills the empty store of a server with this configuration, and stops that server. The day ends now.
func Generate(ctx context.Context, cfg embed.Config, size Size) (_ Store, err error) {
	g := &generator{Size: size, random: rand.New(rand.NewPCG(1, 2)), byKind: make(map[string][]*object)}
	g.End = time.Now().UTC().Truncate(time.Second)
	g.Start = g.End.Add(-24 * time.Hour)
	g.now = g.Start
	var clock atomic.Int64
	clock.Store(g.now.Unix())
	cfg.Now = func() time.Time { return time.Unix(clock.Load(), 0) }
	server, err := embed.Start(ctx, cfg)
	if err != nil {
		return Store{}, err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	client, err := remote.Dial(ctx, remote.Config{Endpoints: server.Endpoints()})
	if err != nil {
		return Store{}, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	g.populate()
	perCompaction := min(max(size.Versions/size.Compactions/20, 1), 60)
	steps, mark := size.Compactions*perCompaction, int64(1)
	for step := 1; step <= steps && err == nil; step++ {
		if err := g.flush(ctx, client); err != nil {
			return Store{}, err
		}
		if step%perCompaction == 0 {
			var resp *clientv3.CompactResponse
			if resp, err = client.Compact(ctx, mark, clientv3.WithCompactPhysical()); err == nil {
				mark = resp.Header.Revision
			}
		}
		g.now = g.Start.Add(24 * time.Hour * time.Duration(step) / time.Duration(steps))
		clock.Store(g.now.Unix())
		g.step(step, steps)
	}
	return g.Store, cmp.Or(err, g.flush(ctx, client))
}

func (g *generator) flush(ctx context.Context, client *clientv3.Client) error {
	var writers errgroup.Group
	for i, queue := range g.queues {
		g.queues[i] = nil
		writers.Go(func() error {
			for _, op := range queue {
				if _, err := client.Do(ctx, op); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return writers.Wait()
}

func (g *generator) queue(o *object, op clientv3.Op) {
	i := o.uid % uint64(len(g.queues))
	if o.namespace == Deleted || o.name == Deleted { // their order matters
		i = 0
	}
	g.queues[i] = append(g.queues[i], op)
	if o.kind == "Lease" {
		g.Leases++
	} else {
		g.written++
	}
}

func (g *generator) write(o *object, writer string, status bool) {
	m := manager{writer, status, g.now}
	if i := slices.IndexFunc(o.managers, func(e manager) bool { return e.name == writer && e.status == status }); i >= 0 {
		o.managers[i] = m
	} else {
		o.managers = append(o.managers, m)
	}
	g.queue(o, clientv3.OpPut(o.key(), o.value()))
}

func (g *generator) create(o object, writer string) *object {
	o.uid, o.created = g.random.Uint64(), g.now
	g.write(&o, writer, false)
	return &o
}

func (g *generator) beginDeletion(o *object) {
	o.deleting = g.now
	g.queue(o, clientv3.OpPut(o.key(), o.value()))
}

func (g *generator) populate() {
	add := func(o object, writer string) {
		if made := g.create(o, writer); cmp.Or(o.namespace, o.name) == Deleted {
			g.doomed = append(g.doomed, made)
		} else {
			g.byKind[o.kind] = append(g.byKind[o.kind], made)
		}
	}
	for app := range g.Objects / 10 {
		namespace, name := fmt.Sprint("team-", app/10), fmt.Sprint("app-", app%10)
		if app%10 == 0 {
			add(object{kind: "Namespace", name: namespace}, "kubectl-create")
		}
		for _, kind := range []string{"Deployment", "Service", "ConfigMap", "Secret"} {
			add(object{kind: kind, namespace: namespace, name: name, items: 20}, "helm")
		}
		add(object{kind: "PolicyReport", namespace: namespace, name: name, items: 20}, "kyverno")
		add(object{kind: "ReplicaSet", namespace: namespace, name: name, items: 20, owner: "Deployment"}, "kube-controller-manager")
		for i := range 4 {
			add(object{kind: "Pod", namespace: namespace, name: fmt.Sprint(name, "-", i), items: 20, owner: "ReplicaSet"}, "kube-controller-manager")
		}
	}
	for i := range g.Definitions {
		name := fmt.Sprintf("ship%ds.example.com", i)
		if i == 0 {
			name = "policyreports.wgpolicyk8s.io"
		}
		add(object{kind: definitionKind, name: name, items: 400}, "helm")
	}
	add(object{kind: "Application", namespace: "team-2", name: "platform", items: g.LargeBytes / 141}, "helm")
	add(object{kind: "Lease", namespace: "kube-node-lease", name: "node-1"}, "kubelet")
}

// step queues the writes of one moment.
func (g *generator) step(step, steps int) {
	due := func(total int) int { return total*step/steps - total*(step-1)/steps }
	switch step {
	case steps / 48:
		g.beginDeletion(g.doomed[0])
		for _, o := range slices.Backward(g.doomed) {
			g.queue(o, clientv3.OpDelete(o.key()))
		}
	case steps / 2:
		o := g.byKind["ConfigMap"][0]
		g.byKind["ConfigMap"] = g.byKind["ConfigMap"][1:]
		g.queue(o, clientv3.OpDelete(o.key()))
	}
	for range due(g.Edits) {
		all := g.byKind[[]string{"Deployment", "ConfigMap"}[g.random.IntN(2)]]
		o := all[g.random.IntN(len(all))]
		o.edits++
		g.write(o, "kubectl-edit", false)
	}
	for range due(g.LargeVersions) {
		o := g.byKind["Application"][0]
		o.updates++
		g.write(o, "argocd-application-controller", false)
	}
	for range due(g.Versions / 100) {
		pods := g.byKind["Pod"]
		i := g.random.IntN(len(pods))
		old := pods[i]
		g.beginDeletion(old)
		g.queue(old, clientv3.OpDelete(old.key()))
		pods[i] = g.create(object{kind: "Pod", namespace: old.namespace, name: "app-" + old.text(0), items: 20, owner: old.owner}, "kube-controller-manager")
	}
	for range 3 {
		g.write(g.byKind["Lease"][0], "kubelet", false)
	}
	for g.written < g.Objects+int(int64(g.Versions-g.Objects)*int64(step)/int64(steps)) {
		g.updateStatus()
	}
}

func (g *generator) updateStatus() {
	const noisy = 5 // objects of each kind, which get two thirds of its updates
	by := [][2]string{{"Pod", "kubelet"}, {"Deployment", "kube-controller-manager"}, {"PolicyReport", "kyverno"}}[g.random.IntN(3)]
	all := g.byKind[by[0]]
	o := all[g.random.IntN(len(all))]
	if g.random.IntN(3) > 0 {
		o = all[g.random.IntN(noisy)*len(all)/noisy]
	}
	o.updates++
	g.write(o, by[1], true)
}
