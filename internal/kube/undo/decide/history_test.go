package decide_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/testaid"
)

// history is a past.Reader whose writes track field managers as an API server does. They are ten seconds apart, unless it hurries.
type history struct {
	t        *testing.T
	versions []*past.Version
	objects  map[string]*stored
	moment   int64
	seconds  int
	hurries  bool
}

type stored struct {
	key, apiVersion, kind, namespace, name string

	fields  map[string]any    // nil if it does not exist
	holders map[string]string // by the path of a field in managedFields
	times   map[string]string // by manager
	newest  *past.Version
}

func newHistory(t *testing.T) *history {
	h := &history{t: t, objects: make(map[string]*stored)}
	h.do("kubectl", "ns/shop")
	return h
}

// object finds an object. A type that is not built in is KIND.GROUP, or a kind in the group test.io.
func (h *history) object(ref string) *stored {
	if h.objects[ref] == nil {
		kind, name, _ := strings.Cut(ref, "/")
		name, namespace, _ := strings.Cut(name, "@")
		r, builtin := object.FindResource(kind)
		if !builtin {
			r.Kind, r.Group, _ = strings.Cut(kind, ".")
			r.Group = cmp.Or(r.Group, "test.io")
			r.Prefix, r.Namespaced = r.Group+"/"+strings.Replace(strings.ToLower(r.Kind)+"s", "ys", "ies", 1), true
		}
		if r.Namespaced {
			namespace = cmp.Or(namespace, "shop")
		}
		h.objects[ref] = &stored{key: path.Join("/", r.Prefix, namespace, name), apiVersion: path.Join(r.Group, "v1"), kind: r.Kind, namespace: namespace, name: name}
	}
	return h.objects[ref]
}

func (h *history) now() time.Time {
	return time.Date(2026, 1, 2, 3, 0, h.seconds, 0, time.UTC)
}

func (h *history) do(verb, args string) {
	switch verb {
	case "moment":
		h.moment = int64(len(h.versions))
		return
	case "later":
		pause, err := time.ParseDuration(cmp.Or(args, "10s"))
		testaid.Must(h.t, err)
		h.seconds += int(pause.Seconds())
		h.hurries = true
		return
	}
	refs, text, _ := strings.Cut(args, " ")
	for ref := range strings.SplitSeq(refs, ",") {
		switch o := h.object(ref); verb {
		case "delete":
			o.fields = nil
			h.store(o)
		case "bind":
			const volume = "pv/%s spec: {persistentVolumeReclaimPolicy: Delete, claimRef: {name: %[1]s, namespace: %s}}"
			h.do("disk-provisioner", fmt.Sprintf(volume, o.name, o.namespace))
			h.write("kube-controller-manager", o, "spec: {volumeName: "+o.name+"}")
		case "terminate":
			h.write("-", o, "metadata: {deletionTimestamp: '"+h.now().Format(time.RFC3339)+"'}")
		case "encrypt":
			o.newest.Value = fmt.Appendf(nil, "k8s:enc:%s:v1:key:%016d", text, o.newest.Revision)
		case "thin":
			o.newest.Value, o.newest.Thinned = []byte(pack.ThinnedValue), 1
		default:
			h.write(verb, o, text)
		}
	}
}

// write merges fields. The manager "-" is not recorded, and NAME/status writes that subresource. Labels, annotations
// and finalizers may stand outside the metadata. The fields controller and owner name the object's owner.
func (h *history) write(manager string, o *stored, text string) {
	patch, stamp := parse(h.t, text), h.now().Format(time.RFC3339)
	if o.fields == nil {
		metadata := map[string]any{"name": o.name, "namespace": o.namespace, "uid": fmt.Sprint("uid-", len(h.versions)), "creationTimestamp": stamp}
		o.fields = map[string]any{"apiVersion": o.apiVersion, "kind": o.kind, "metadata": metadata}
		o.holders, o.times = make(map[string]string), make(map[string]string)
	}
	before := leaves("", o.fields)
	for name, value := range patch {
		change := map[string]any{name: value}
		switch name {
		case "controller", "owner":
			owner := h.object(nested.String(value))
			change = map[string]any{"ownerReferences": []any{map[string]any{
				"apiVersion": owner.apiVersion, "kind": owner.kind, "name": owner.name,
				"uid": nested.String(owner.fields, "metadata", "uid"), "controller": name == "controller",
			}}}
			fallthrough
		case "labels", "annotations", "finalizers":
			change = map[string]any{"metadata": change}
		}
		merge(o.fields, change)
	}
	after := leaves("", o.fields)
	maps.DeleteFunc(o.holders, func(field, _ string) bool { return before[field] != after[field] })
	for field := range after {
		if before[field] != after[field] && manager != "-" {
			o.holders[field], o.times[manager] = manager, stamp
		}
	}
	h.store(o)
}

func parse(t *testing.T, text string) (fields map[string]any) {
	t.Helper()
	testaid.Must(t, yaml.Unmarshal([]byte("{"+text+"}"), &fields))
	return fields
}

func merge(fields, patch map[string]any) {
	for name, value := range patch {
		switch {
		case value == nil:
			delete(fields, name)
		case nested.Map(value) != nil && nested.Map(fields, name) != nil:
			merge(nested.Map(fields, name), nested.Map(value))
		default:
			fields[name] = value
		}
	}
}

// leaves returns the atomic values, by their keys in managedFields, each after a newline. A list named set is one.
func leaves(at string, value any) map[string]string {
	all := make(map[string]string)
	for name, field := range nested.Map(value) {
		maps.Copy(all, leaves(at+"\nf:"+name, field))
	}
	for _, item := range nested.List(value) {
		if name := nested.String(item, "name"); name != "" {
			maps.Copy(all, leaves(fmt.Sprintf("%s\nk:{\"name\":%q}", at, name), item))
		} else if strings.HasSuffix(at, "f:set") {
			all[fmt.Sprintf("%s\nv:%q", at, item)] = "member"
		}
	}
	if len(all) == 0 && nested.Map(value) == nil {
		all[at] = fmt.Sprint(value)
	}
	return all
}

func (o *stored) managedFields() (entries []any) {
	for _, manager := range slices.Compact(slices.Sorted(maps.Values(o.holders))) {
		set := make(map[string]any)
		for field, holder := range o.holders {
			one := make(map[string]any)
			for _, key := range slices.Backward(strings.Split(field, "\n")[1:]) {
				one = map[string]any{key: one}
			}
			if holder == manager {
				merge(set, one)
			}
		}
		name, subresource, _ := strings.Cut(manager, "/")
		entries = append(entries, map[string]any{"manager": name, "subresource": subresource, "time": o.times[manager], "fieldsV1": set})
	}
	return entries
}

func (h *history) store(o *stored) {
	v := &past.Version{Key: []byte(o.key), Revision: int64(len(h.versions) + 1), Time: h.now(), Deleted: o.fields == nil}
	v.Created = v.Revision
	if o.newest != nil && !o.newest.Deleted {
		v.Created, v.Before = o.newest.Created, o.newest.Value
	}
	if !v.Deleted {
		fields := nested.Clone(o.fields)
		nested.Map(fields, "metadata")["managedFields"] = o.managedFields()
		var err error
		v.Value, err = json.Marshal(fields)
		testaid.Must(h.t, err)
	}
	o.newest, h.versions = v, append(h.versions, v)
	if !h.hurries {
		h.seconds += 10
	}
}

func (h *history) Revisions() (newest, compacted int64) { return int64(len(h.versions)), 0 }

func (h *history) Close() error { return nil }

func (h *history) Versions(_ context.Context, s past.Selection, fn func(*past.Version) error) error {
	return each(h.versions, s, fn)
}

func (h *history) Live(_ context.Context, s past.Selection, revision int64, fn func(*past.Version) error) error {
	live := make(map[string]*past.Version)
	for _, v := range h.versions[:cmp.Or(int(revision), len(h.versions))] {
		live[string(v.Key)] = v
	}
	maps.DeleteFunc(live, func(_ string, v *past.Version) bool { return v.Deleted })
	return each(slices.SortedFunc(maps.Values(live), func(a, b *past.Version) int { return slices.Compare(a.Key, b.Key) }), s, fn)
}

func each(versions []*past.Version, s past.Selection, fn func(*past.Version) error) error {
	for _, v := range versions {
		if slices.ContainsFunc(s.Ranges, func(r past.Range) bool { return r.Has(v.Key) }) && (s.Match == nil || s.Match(v.Key)) {
			if err := fn(v); err != nil {
				return err
			}
		}
	}
	return nil
}
