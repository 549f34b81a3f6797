package decide_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/testaid"
)

// member is an object of a random cluster.
type member struct {
	kind, name, namespace string
	parents               []*member
	controlled            bool // the log shows its deletion only if it is irreplaceable
	deleted               bool
}

func (m *member) ref() string { return strings.TrimSuffix(m.kind+"/"+m.name+"@"+m.namespace, "@") }

func (m *member) below(other *member) bool {
	return slices.ContainsFunc(m.parents, func(parent *member) bool { return parent == other || parent.below(other) })
}

// forest imitates the garbage collector, Flux, Argo CD and Helm.
type forest struct {
	*history
	*rand.Rand
	members []*member
	script  []string
}

func (f *forest) do(verb, args string) {
	f.script = append(f.script, verb+" "+args)
	f.history.do(verb, args)
}

const (
	kustomization = "kustomization.kustomize.toolkit.fluxcd.io"
	helmRelease   = "helmrelease.helm.toolkit.fluxcd.io"
	application   = "application.argoproj.io"
	recordPrefix  = "sh.helm.release.v1."
)

// pick returns a random matching member, or nil.
func (f *forest) pick(matches func(*member) bool) *member {
	for _, i := range f.Perm(len(f.members)) {
		if matches(f.members[i]) {
			return f.members[i]
		}
	}
	return nil
}

func (f *forest) grow() {
	kinds := []string{"ns", "crd", kustomization, helmRelease, application, "record", "ship", "ingress", "secret", "secret", "pvc", "cm"}
	m := &member{kind: kinds[f.IntN(len(kinds))], name: fmt.Sprint("o", len(f.members)), namespace: "shop"}
	fields := "spec: {a: 1}"
	home := f.pick(func(other *member) bool { return other.kind == "ns" && f.IntN(2) == 0 })
	switch m.kind {
	case "ns":
		m.namespace, home = "", nil
	case "crd":
		m.name, m.namespace, home = m.name+"s.test.io", "", nil
	case "ship":
		if crd := f.pick(func(other *member) bool { return other.kind == "crd" }); crd != nil {
			m.kind, m.parents = strings.TrimSuffix(crd.name, "s.test.io"), []*member{crd}
		}
	case "record":
		m.kind, m.name, fields = "secret", recordPrefix+m.name+".v1", "labels: {owner: helm, status: deployed}"
	}
	if home != nil {
		m.namespace, m.parents = home.name, append(m.parents, home)
	}
	parent := f.pick(func(other *member) bool {
		return !m.isRecord() && other.namespace != "" && (other.marks() != "" || other.namespace == m.namespace && other.kind != "pvc")
	})
	switch {
	case parent == nil || f.IntN(6) == 0:
	case parent.marks() != "":
		fields, m.parents = fields+", "+parent.marks(), append(m.parents, parent)
	default:
		m.controlled = f.IntN(2) == 0
		fields += map[bool]string{true: ", controller: ", false: ", owner: "}[m.controlled] + parent.ref()
		m.parents = append(m.parents, parent)
	}
	f.do("kubectl", m.ref()+" "+fields)
	f.members = append(f.members, m)
}

func (m *member) isRecord() bool { return strings.HasPrefix(m.name, recordPrefix) }

// marks returns the fields of the objects that a member tracks, or "".
func (m *member) marks() string {
	const release = "annotations: {meta.helm.sh/release-name: %s, meta.helm.sh/release-namespace: %s}"
	switch {
	case m.kind == kustomization:
		return fmt.Sprintf("labels: {kustomize.toolkit.fluxcd.io/name: %s, kustomize.toolkit.fluxcd.io/namespace: %s}", m.name, m.namespace)
	case m.kind == application:
		return "labels: {argocd.argoproj.io/instance: " + m.name + "}"
	case m.kind == helmRelease:
		return fmt.Sprintf(release, m.name, m.namespace)
	case m.isRecord():
		return fmt.Sprintf(release, strings.TrimSuffix(strings.TrimPrefix(m.name, recordPrefix), ".v1"), m.namespace)
	}
	return ""
}

// remove deletes a member and all below it, in the foreground or in the background, and returns them.
func (f *forest) remove(m *member) []*member {
	m.deleted = true
	all, waits := []*member{m}, m.namespace == "" || m.isRecord() || f.IntN(2) == 0
	switch {
	case m.isRecord():
		f.do("Helm", m.ref()+" labels: {status: uninstalling}")
	case waits:
		f.do("terminate", m.ref())
	default:
		f.do("delete", m.ref())
	}
	for _, i := range f.Perm(len(f.members)) {
		if child := f.members[i]; !child.deleted && slices.Contains(child.parents, m) {
			all = append(all, f.remove(child)...)
		}
	}
	if waits {
		f.do("delete", m.ref())
	}
	return all
}

// TestOneCascade compares what log, undo and undelete count to a random deletion with what has really gone with it.
func TestOneCascade(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		f := &forest{history: newHistory(t), Rand: rand.New(rand.NewPCG(seed, 0))}
		for range 20 {
			f.grow()
		}
		root := f.members[f.IntN(4)]
		if root.controlled {
			root = f.members[0]
		}
		f.do("moment", "")
		went := f.remove(root)
		unrelated := func(m *member) bool {
			return !m.deleted && !slices.ContainsFunc(went, func(gone *member) bool { return gone.below(m) })
		}
		if other := f.pick(unrelated); other != nil {
			f.remove(other)
		}
		f.compare(root, went)
		if t.Failed() {
			t.Fatalf("seed %d:\n%s", seed, strings.Join(f.script, "\n"))
		}
	}
}

func (f *forest) compare(root *member, went []*member) {
	store := &query.Store{Reader: f.history, Prefix: "/"}
	titles := make(map[string]string)
	for _, v := range f.versions {
		if !v.Deleted {
			titles[string(v.Key)] = store.Peek(v).FullTitle()
		}
	}
	var all, listed []string
	for _, m := range went {
		all = append(all, titles[f.object(m.ref()).key])
	}
	check := func(command string, got, want []string) {
		if got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
			f.t.Errorf("%s of %s has\n%q, want\n%q", command, root.ref(), got, want)
		}
	}

	report, err := operations.Read(f.t.Context(), store, past.In(past.Prefix("/")), nil)
	testaid.Must(f.t, err)
	op := report.Operations[slices.IndexFunc(report.Operations, func(op *operations.Operation) bool { return op.Has(f.moment + 1) })]
	for _, o := range op.Objects() {
		listed = append(listed, titles[o.Key()])
	}
	for i, m := range went {
		if m.controlled && m.kind != "secret" && m.kind != "pvc" && !slices.Contains(listed, all[i]) {
			listed = append(listed, all[i])
		}
	}
	check("log", listed, all)

	plan, err := f.plan(root.ref())
	testaid.Must(f.t, err)
	var undone, undeleted []string
	for _, s := range plan.Steps {
		undone = append(undone, s.Title)
	}
	check("undo", undone, all)
	for _, o := range f.undelete(root.ref()).Objects {
		undeleted = append(undeleted, o.Title)
	}
	check("undelete", undeleted, all)

	for _, order := range [][]string{undone, undeleted} {
		creator := slices.IndexFunc(order, func(title string) bool { return strings.Contains(strings.Split(title, "/")[0], ".") })
		for _, late := range order[max(creator, 0):] {
			if creator >= 0 && (strings.HasPrefix(late, "secret/") || strings.HasPrefix(late, "persistentvolumeclaim/")) {
				f.t.Errorf("%s returns after %s", late, order[creator])
			}
		}
	}
}
