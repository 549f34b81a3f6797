// Package decodecheck predicts whether kube-apiserver can read the objects in a store.
//
// It assumes the version of the newest kubelet, or 1.36 without Nodes. It ignores unknown and removed fields, a missing UID,
// rarely used parts of a CRD, years after 9999, and all but the last value of a repeated JSON field.
package decodecheck

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/storage/check"
)

var escape = printable.Line

// Report is the result of keelson check.
type Report struct {
	*check.Report
	// Omitted has the findings that More counts. Only --objects keeps them, since each needs its own repair.
	Omitted []check.Finding `json:"omitted,omitempty"`
}

// The kinds of findings about Kubernetes objects.
const (
	kindObject     check.Kind = "object"
	kindEncryption check.Kind = "encryption"
	kindVersion    check.Kind = "version"
	kindRecord     check.Kind = "record"

	kindConfiguration check.Kind = "configuration"
)

// objectAdvice never says to delete: only kube-apiserver knows what it can read.
var objectAdvice = map[check.Kind]string{
	kindObject: "do not restart kube-apiserver yet: its cache may hide the damage from kubectl, and hold the last intact copy; " +
		"see docs/objects.md#a-damaged-object",
	kindEncryption: "the value is probably intact: restore its key or provider in the encryption configuration; see docs/objects.md#a-missing-key",
	kindVersion:    "the value is intact; see docs/objects.md#a-dropped-version",
	kindRecord:     "kube-apiserver keeps this record for itself, and may not start without reading it; see docs/objects.md#a-damaged-record",

	kindConfiguration: "correct the file before you restart kube-apiserver",
}

// recordKinds has the kinds of kube-apiserver's own records, by the beginning of their keys.
var recordKinds = map[string]string{
	"ranges/servicenodeports": "v1 RangeAllocation", "ranges/serviceips": "v1 RangeAllocation", "ranges/secondaryserviceips": "v1 RangeAllocation",
	"masterleases/": "v1 Endpoints", "peerserverleases/": "v1 Endpoints",
}

// assumedMinor is the release of a cluster that has no nodes to tell.
const assumedMinor = 36

// objectChecker predicts whether kube-apiserver can list each object. An object is sound, a
// finding, or unchecked.
type objectChecker struct {
	*check.Checker
	all     *query.Store
	omitted []check.Finding

	definitions map[string][]string        // the apiVersions of each custom resource, by its prefix
	defined     map[string]object.Resource // the kind and scope of each custom resource, by its prefix
	minor       int                        // the newest kubelet's release; kube-apiserver is not older

	unchecked, unusual map[string]*keyCount // by the text of their notes
}

// keyCount counts keys and keeps the first as an example.
type keyCount struct {
	n       int
	example string
}

func countKey(counts map[string]*keyCount, text, key string) {
	if counts[text] == nil {
		counts[text] = &keyCount{example: key}
	}
	counts[text].n++
}

// Objects reads all objects of a store, and finds those that kube-apiserver cannot read: a
// single one makes every list of its resource fail. If the store has Keys, they are from the file configName, which holds config.
func Objects(ctx context.Context, all *query.Store, configName string, config []byte) (Report, error) {
	c := &objectChecker{
		Checker: check.New("objects", nil), all: all, definitions: make(map[string][]string), defined: make(map[string]object.Resource),
		unchecked: make(map[string]*keyCount), unusual: make(map[string]*keyCount),
	}
	c.Advice = func(kind check.Kind) string { return objectAdvice[kind] }
	c.Revision, c.Compacted = all.Revisions()
	if err := validateEncryption(config); err != nil {
		c.Found(kindConfiguration, escape(configName), "kube-apiserver does not start with this file: %s", escape(err.Error()))
	}
	// Nodes and definitions come first, because other verdicts depend on them.
	ranges := []past.Range{past.Prefix(all.Prefix + "minions/"), past.Prefix(all.Prefix + "apiextensions.k8s.io/")}
	ranges = append(slices.DeleteFunc(ranges, func(r past.Range) bool { return !all.MayRead(r.From) }), past.Prefix(all.Prefix))
	for _, t := range all.OpenShift("") {
		ranges = append(ranges, t.Range)
	}
	err := all.Live(ctx, past.In(ranges...), 0, func(v *past.Version) error {
		c.add(all.Peek(v))
		return nil
	})
	for _, why := range slices.Sorted(maps.Keys(c.unchecked)) {
		c.Unchecked += c.unchecked[why].n
		c.Note("%s not checked, such as %s: %s", query.Count(c.unchecked[why].n, "object was", "objects were"),
			escape(c.unchecked[why].example), escape(why))
	}
	for _, what := range slices.Sorted(maps.Keys(c.unusual)) {
		c.Note("objects such as %s (%d in all) %s", escape(c.unusual[what].example), c.unusual[what].n, what)
	}
	if c.Keys == 0 {
		c.Note("there are no objects under %s; set --etcd-prefix to the value that kube-apiserver uses", escape(all.Prefix))
	}
	return Report{Report: &c.Report, Omitted: c.omitted}, err
}

func (c *objectChecker) add(e *query.Entry) {
	if errors.Is(e.Err, query.ErrHiddenSecret) { // check has no --show-secrets
		e.Err = fmt.Errorf("the cause may quote a Secret; to see it, run keelson get %s --show-secrets on the same source", shellquote.Word(e.Key))
	}
	if e.Resource.Name == "" {
		e.Resource = c.listedWith(e.Key)
	}
	if c.damagedRecord(e) {
		return
	}
	if e.Resource.Name == "" && (errors.Is(e.Err, object.ErrNotObject) || e.Err == nil && e.Object.Name() == "") {
		return // a sound record of kube-apiserver, or another program's key
	}
	c.Records++
	c.Keys++
	// Only for these is it known which server reads them, and how.
	served := e.Resource.Kind != "" || c.definitions[e.Resource.Prefix] != nil
	if err := c.all.Keys.Accepts(e.Resource, e.Value); err != nil && served {
		c.found(kindEncryption, e, "it is %s", err)
		return
	}
	if served && e.Err == nil { // another resource's key of the same name may have decrypted it
		_, e.Err = c.all.Keys.For(e.Resource).Decrypt(e.Key, e.Value)
	}
	switch {
	case e.Err == nil:
		c.learn(e)
		c.judgeDecoded(e)
		c.judgeForm(e)
	case errors.Is(e.Err, object.ErrDamagedCiphertext):
		c.found(kindObject, e, "it is %s", e.Err)
	case errors.Is(e.Err, object.ErrWrongKey):
		c.found(kindEncryption, e, "it is %s", e.Err)
	case errors.Is(e.Err, object.ErrEncrypted) && c.all.Keys == nil:
		countKey(c.unchecked, "they are encrypted; use --encryption-provider-config", e.Key)
	case errors.Is(e.Err, object.ErrEncrypted):
		countKey(c.unchecked, "they are encrypted by a KMS, or by another API server", e.Key)
	case errors.Is(e.Err, object.ErrUnsupported), errors.Is(e.Err, object.ErrNotObject) && !served:
		countKey(c.unchecked, "keelson does not know their format", e.Key)
	case errors.Is(e.Err, object.ErrNotObject) && e.Resource.Kind != "" && c.untyped(e):
		countKey(c.unchecked, "they lack a kind or apiVersion, which kube-apiserver may infer; "+
			"to find out, see docs/objects.md#a-damaged-object", e.Key)
	default:
		c.found(kindObject, e, "it cannot be decoded: %s", e.Err)
	}
}

// damagedRecord reports whether e is one of kube-apiserver's own records and not sound. It leaves
// encrypted ones and unknown formats to add.
func (c *objectChecker) damagedRecord(e *query.Entry) bool {
	var want string
	for begin, kind := range recordKinds {
		if strings.HasPrefix(e.Key, c.all.Prefix+begin) {
			want = kind
		}
	}
	switch {
	case want == "", errors.Is(e.Err, object.ErrEncrypted), errors.Is(e.Err, object.ErrWrongKey), errors.Is(e.Err, object.ErrUnsupported):
		return false
	case errors.Is(e.Err, object.ErrNotObject) && c.untyped(e):
		countKey(c.unchecked, "they lack a kind or apiVersion, which kube-apiserver may infer", e.Key)
	case e.Err != nil:
		c.found(kindRecord, e, "it cannot be decoded: %s", e.Err)
	case e.Object.StoredAs() != want:
		c.found(kindRecord, e, "it is not stored as %s", want)
	case e.Object.CheckTypes() != nil:
		c.found(kindRecord, e, "it cannot be decoded: %s", e.Object.CheckTypes())
	default:
		return false
	}
	c.Records++
	c.Keys++
	return true
}

// untyped reports whether a value that is no object is empty, null or a JSON object.
func (c *objectChecker) untyped(e *query.Entry) bool {
	plain, err := c.all.Keys.Decrypt(e.Key, e.Value)
	var fields map[string]any
	return err == nil && (len(plain) == 0 || json.Unmarshal(plain, &fields) == nil)
}

func (c *objectChecker) found(kind check.Kind, e *query.Entry, format string, args ...any) {
	f := check.Finding{Kind: kind, Where: escape(e.Key), Problem: escape(fmt.Sprintf(format, args...)), Advice: objectAdvice[kind]}
	c.Found(kind, f.Where, "%s", f.Problem)
	if c.More[kind] > 0 {
		c.omitted = append(c.omitted, f)
	}
}

// listedWith returns the resource whose lists include a key of an unusual shape.
func (c *objectChecker) listedWith(key string) object.Resource {
	for _, r := range object.Resources() {
		if strings.HasPrefix(key, c.all.Prefix+r.Prefix+"/") {
			return r
		}
	}
	for prefix := range c.definitions {
		if group, name, _ := strings.Cut(prefix, "/"); strings.HasPrefix(key, c.all.Prefix+prefix+"/") {
			return object.Resource{Group: group, Name: name, Prefix: prefix}
		}
	}
	return object.Resource{}
}

// learn records what a definition or a node says about other objects.
func (c *objectChecker) learn(e *query.Entry) {
	switch e.Resource.Kind {
	case "Node":
		var minor int
		if _, err := fmt.Sscanf(nested.String(e.Object.Fields, "status", "nodeInfo", "kubeletVersion"), "v1.%d", &minor); err == nil {
			c.minor = max(c.minor, minor)
		}
	case "CustomResourceDefinition":
		r, ok := object.CustomResource(e.Object)
		if !ok || e.Name != e.Object.Name() { // in kcp, it applies to one logical cluster only
			return
		}
		c.defined[r.Prefix] = r
		for _, version := range nested.List(e.Object.Fields, "spec", "versions") {
			c.definitions[r.Prefix] = append(c.definitions[r.Prefix], r.Group+"/"+nested.String(version, "name"))
		}
	}
}

// judgeForm notes the forms that only some kube-apiservers read.
func (c *objectChecker) judgeForm(e *query.Entry) {
	const compressedSince = 38
	switch compressed := e.Object.StoredCompressed(); {
	case compressed && c.minor == 0:
		countKey(c.unusual, "are compressed; kube-apiserver reads them only in Kubernetes 1.38 and later", e.Key)
	case compressed && c.minor < compressedSince:
		countKey(c.unchecked, "they are compressed, which needs Kubernetes 1.38 or later, and all kubelets are older", e.Key)
	case e.Resource.Kind != "" && e.Object.StoredAsCBOR():
		countKey(c.unusual, "are built-in kinds stored as CBOR, which kube-apiserver does not read by default", e.Key)
	}
}

// versionName matches the version names that a CRD may have.
var versionName = regexp.MustCompile(`^[a-z]([-a-z0-9]*[a-z0-9])?$`)

// foreignPrefix returns the prefix of a built-in object whose key fits only a longer prefix than the selected one.
func (c *objectChecker) foreignPrefix(e *query.Entry) (string, bool) {
	if known, _ := e.Object.BuiltIn(); !known || e.Resource.Kind != "" || !strings.HasPrefix(e.Key, c.all.Prefix) {
		return "", false
	}
	prefix, ok := query.PrefixOf(e.Key)
	r, namespace, name, _ := object.ParseKey(strings.TrimPrefix(e.Key, prefix+"/"))
	return prefix, ok && r.Kind == e.Object.Kind() && namespace == e.Object.Namespace() && name == e.Object.Name()
}

func (c *objectChecker) judgeDecoded(e *query.Entry) {
	if prefix, ok := c.foreignPrefix(e); ok {
		countKey(c.unchecked, "their keys have another prefix; use --etcd-prefix="+shellquote.Word(prefix), e.Key)
		return
	}
	o := e.Object
	var unnamed error
	defined, custom := c.defined[e.Resource.Prefix]
	if custom {
		unnamed = checkIdentity(e.Key, o, defined.Namespaced)
	} else if e.Resource.Kind != "" && e.Resource.Kind != "Event" { // events have no watch cache
		unnamed = checkIdentity(e.Key, o, e.Resource.Namespaced)
	}
	if unnamed == nil && (o.Name() != e.Name || o.Namespace() != e.Namespace) {
		countKey(c.unusual, "have a name that differs from their key; this is normal for other key layouts, such as kcp's", e.Key)
	}
	stored := o.StoredAs()
	if c.all.Masks(e.Key, o) && stored != "v1 Secret" {
		stored = "another kind" // damage may have moved the data there
	}
	known, dropped := o.BuiltIn()
	versions, mistyped := c.definitions[e.Resource.Prefix], o.CheckTypes()
	group, version, _ := strings.Cut(o.APIVersion(), "/")
	switch {
	case versions != nil && (group != e.Resource.Group || !versionName.MatchString(version)): // no CRD can have listed it
		c.found(kindObject, e, "its apiVersion %q is not a version of the group %s", o.APIVersion(), e.Resource.Group)
	case defined.Kind != "" && o.Kind() != defined.Kind:
		c.found(kindObject, e, "its kind is %q, but its CustomResourceDefinition defines %q", o.Kind(), defined.Kind)
	case versions != nil && !slices.Contains(versions, o.APIVersion()):
		c.found(kindVersion, e, "it is stored as %s, which its CustomResourceDefinition does not list", o.APIVersion())
	case versions != nil && o.StoredAsYAML():
		c.found(kindObject, e, "it is stored as YAML, which kube-apiserver cannot read for a custom resource")
	case versions != nil && o.StoredAsProtobuf():
		c.found(kindObject, e, "it is stored as protobuf, which kube-apiserver cannot read for a custom resource")
	case versions != nil && unnamed != nil:
		c.found(kindObject, e, "%s", unnamed)
	case versions != nil && nested.List(o.Fields, "items") != nil: // Kubernetes takes the object for a list
		countKey(c.unchecked, "they have a top-level list named items, which can make kubectl get fail", e.Key)
	case versions != nil && o.Fields["items"] != nil: // it then fails to decode that list
		countKey(c.unchecked, "they have a top-level field named items, which can make kubectl get fail", e.Key)
	case versions != nil:
	case e.Resource.Kind != "" && o.Kind() != e.Resource.Kind:
		c.found(kindObject, e, "it is stored as %s, but its key is that of a %s", stored, e.Resource.Kind)
	case e.Resource.Kind == "Eviction" && group == "policy": // the one built-in kind that an unrelated group has as well
		c.found(kindObject, e, "it is stored as %s, but its key is that of the group %s", stored, e.Resource.Group)
	case dropped != 0 && o.Removed() != 0 && o.Removed() <= cmp.Or(c.minor, assumedMinor):
		countKey(c.unusual, "are of a kind that Kubernetes has removed; nothing reads them", e.Key)
	case mistyped != nil:
		c.found(kindObject, e, "it cannot be decoded: %s", mistyped)
	case dropped != 0 && dropped <= cmp.Or(c.minor, assumedMinor):
		c.found(kindVersion, e, "it is stored as %s, which Kubernetes 1.%d and later cannot decode", stored, dropped)
	case dropped != 0:
		countKey(c.unchecked, fmt.Sprintf("they are stored as %s, which only releases before Kubernetes 1.%d can decode", stored, dropped), e.Key)
	case !known && (e.Resource.Kind != "" || len(o.Unknown) > 0):
		countKey(c.unchecked, fmt.Sprintf("they are stored as %s, which Kubernetes %s does not have", stored, object.Kubernetes()), e.Key)
	case unnamed != nil:
		c.found(kindObject, e, "%s", unnamed)
	}
}

// checkIdentity returns an error if kube-apiserver cannot derive a key from an object. Its watch
// cache then fails to start, which blocks watches and unpaged lists of the whole resource. An object
// that yields another key hides the owner of that key in the cache, and cannot be updated.
func checkIdentity(key string, o object.Object, namespaced bool) error {
	switch name := o.Name(); {
	case name == "":
		return errors.New("it has no metadata.name")
	case name == "." || name == ".." || strings.ContainsAny(name, "/%"):
		return errors.New("its metadata.name is invalid")
	case namespaced && o.Namespace() == "":
		return query.ErrNoNamespace
	case !query.KeyNames(key, "", name), namespaced && !query.KeyNames(key, o.Namespace(), name):
		return errors.New("its metadata.name or metadata.namespace does not match its key")
	}
	return nil
}
