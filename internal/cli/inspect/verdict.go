package inspect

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

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
)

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
	kindObject:     "do not restart kube-apiserver yet: its cache may hide the damage from kubectl, and hold the last intact copy; see docs/objects.md#a-damaged-object",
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
	all     *objectReader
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

// checkObjects reads all objects at a place, and finds those that kube-apiserver cannot read: a
// single one makes every list of its resource fail.
func checkObjects(ctx context.Context, all *objectReader) (CheckReport, error) {
	c := &objectChecker{
		Checker: check.New("objects", nil), all: all, definitions: make(map[string][]string), defined: make(map[string]object.Resource),
		unchecked: make(map[string]*keyCount), unusual: make(map[string]*keyCount),
	}
	c.Advice = func(kind check.Kind) string { return objectAdvice[kind] }
	c.Revision, c.Compacted = all.Revisions()
	if all.keysInvalid != nil {
		c.Found(kindConfiguration, escape(all.flags.encryption), "kube-apiserver does not start with this file: %s", escape(all.keysInvalid.Error()))
	}
	// Nodes and definitions come first, because other verdicts depend on them.
	ranges := []past.Range{past.Prefix(all.prefix + "minions/"), past.Prefix(all.prefix + "apiextensions.k8s.io/")}
	ranges = append(slices.DeleteFunc(ranges, func(r past.Range) bool { return !all.mayRead(r.From) }), past.Prefix(all.prefix))
	for _, t := range all.openShift("") {
		ranges = append(ranges, t.Range)
	}
	err := all.Live(ctx, past.In(ranges...), 0, func(v *past.Version) error {
		c.add(all.parseKey(v))
		return nil
	})
	for _, why := range slices.Sorted(maps.Keys(c.unchecked)) {
		c.Unchecked += c.unchecked[why].n
		c.Note("%d objects were not checked, such as %s: %s", c.unchecked[why].n, escape(c.unchecked[why].example), escape(why))
	}
	for _, what := range slices.Sorted(maps.Keys(c.unusual)) {
		c.Note("%d objects, such as %s, %s", c.unusual[what].n, escape(c.unusual[what].example), what)
	}
	if c.Keys == 0 {
		c.Note("there are no objects under %s; set --etcd-prefix to the value that kube-apiserver uses", escape(all.prefix))
	}
	return CheckReport{Report: &c.Report, Omitted: c.omitted}, err
}

func (c *objectChecker) add(e *entry) {
	e.object, e.err = c.all.decodeUnmasked(e.key, e.Value, e.Revision)
	if errors.Is(e.err, errHiddenSecret) { // check has no --show-secrets
		e.err = fmt.Errorf("the cause may quote a Secret; to see it, run keelson get %s --show-secrets on the same source", shellquote.Word(e.key))
	}
	if e.resource.Name == "" {
		e.resource = c.listedWith(e.key)
	}
	if c.damagedRecord(e) {
		return
	}
	if e.resource.Name == "" && (errors.Is(e.err, object.ErrNotObject) || e.err == nil && e.object.Name() == "") {
		return // a sound record of kube-apiserver, or another program's key
	}
	c.Records++
	c.Keys++
	// Only for these is it known which server reads them, and how.
	served := e.resource.Kind != "" || c.definitions[e.resource.Prefix] != nil
	if err := c.all.keys.Accepts(e.resource, e.Value); err != nil && served {
		c.found(kindEncryption, e, "it is %s", err)
		return
	}
	if served && e.err == nil { // another resource's key of the same name may have decrypted it
		_, e.err = c.all.keys.For(e.resource).Decrypt(e.key, e.Value)
	}
	switch {
	case e.err == nil:
		c.learn(e)
		c.judgeDecoded(e)
		c.judgeForm(e)
	case errors.Is(e.err, object.ErrDamagedCiphertext):
		c.found(kindObject, e, "it is %s", e.err)
	case errors.Is(e.err, object.ErrWrongKey):
		c.found(kindEncryption, e, "it is %s", e.err)
	case errors.Is(e.err, object.ErrEncrypted) && c.all.keys == nil:
		countKey(c.unchecked, "they are encrypted; use --encryption-provider-config", e.key)
	case errors.Is(e.err, object.ErrEncrypted):
		countKey(c.unchecked, "they are encrypted by a KMS, or by another API server", e.key)
	case errors.Is(e.err, object.ErrUnsupported), errors.Is(e.err, object.ErrNotObject) && !served:
		countKey(c.unchecked, "keelson does not know their format", e.key)
	case errors.Is(e.err, object.ErrNotObject) && e.resource.Kind != "" && c.untyped(e):
		countKey(c.unchecked, "they lack a kind or apiVersion, which kube-apiserver may infer; to find out, see docs/objects.md#a-damaged-object", e.key)
	default:
		c.found(kindObject, e, "it cannot be decoded: %s", e.err)
	}
}

// damagedRecord reports whether e is one of kube-apiserver's own records and not sound. It leaves
// encrypted ones and unknown formats to add.
func (c *objectChecker) damagedRecord(e *entry) bool {
	var want string
	for begin, kind := range recordKinds {
		if strings.HasPrefix(e.key, c.all.prefix+begin) {
			want = kind
		}
	}
	switch {
	case want == "", errors.Is(e.err, object.ErrEncrypted), errors.Is(e.err, object.ErrWrongKey), errors.Is(e.err, object.ErrUnsupported):
		return false
	case errors.Is(e.err, object.ErrNotObject) && c.untyped(e):
		countKey(c.unchecked, "they lack a kind or apiVersion, which kube-apiserver may infer", e.key)
	case e.err != nil:
		c.found(kindRecord, e, "it cannot be decoded: %s", e.err)
	case e.object.StoredAs() != want:
		c.found(kindRecord, e, "it is not stored as %s", want)
	case e.object.CheckTypes() != nil:
		c.found(kindRecord, e, "it cannot be decoded: %s", e.object.CheckTypes())
	default:
		return false
	}
	c.Records++
	c.Keys++
	return true
}

// untyped reports whether a value that is no object is empty, null or a JSON object.
func (c *objectChecker) untyped(e *entry) bool {
	plain, err := c.all.keys.Decrypt(e.key, e.Value)
	var fields map[string]any
	return err == nil && (len(plain) == 0 || json.Unmarshal(plain, &fields) == nil)
}

func (c *objectChecker) found(kind check.Kind, e *entry, format string, args ...any) {
	f := check.Finding{Kind: kind, Where: escape(e.key), Problem: escape(fmt.Sprintf(format, args...)), Advice: objectAdvice[kind]}
	c.Found(kind, f.Where, "%s", f.Problem)
	if c.More[kind] > 0 {
		c.omitted = append(c.omitted, f)
	}
}

// listedWith returns the resource whose lists include a key of an unusual shape.
func (c *objectChecker) listedWith(key string) object.Resource {
	for _, r := range object.Resources() {
		if strings.HasPrefix(key, c.all.prefix+r.Prefix+"/") {
			return r
		}
	}
	for prefix := range c.definitions {
		if group, name, _ := strings.Cut(prefix, "/"); strings.HasPrefix(key, c.all.prefix+prefix+"/") {
			return object.Resource{Group: group, Name: name, Prefix: prefix}
		}
	}
	return object.Resource{}
}

// learn records what a definition or a node says about other objects.
func (c *objectChecker) learn(e *entry) {
	switch e.resource.Kind {
	case "Node":
		var minor int
		if _, err := fmt.Sscanf(nested.String(e.object.Fields, "status", "nodeInfo", "kubeletVersion"), "v1.%d", &minor); err == nil {
			c.minor = max(c.minor, minor)
		}
	case "CustomResourceDefinition":
		r, ok := object.CustomResource(e.object)
		if !ok || e.name != e.object.Name() { // in kcp, it applies to one logical cluster only
			return
		}
		c.defined[r.Prefix] = r
		for _, version := range nested.List(e.object.Fields, "spec", "versions") {
			c.definitions[r.Prefix] = append(c.definitions[r.Prefix], r.Group+"/"+nested.String(version, "name"))
		}
	}
}

// judgeForm notes the forms that only some kube-apiservers read.
func (c *objectChecker) judgeForm(e *entry) {
	const compressedSince = 38
	switch compressed := e.object.StoredCompressed(); {
	case compressed && c.minor == 0:
		countKey(c.unusual, "are compressed; kube-apiserver reads them only in Kubernetes 1.38 and later", e.key)
	case compressed && c.minor < compressedSince:
		countKey(c.unchecked, "they are compressed, which needs Kubernetes 1.38 or later, and all kubelets are older", e.key)
	case e.resource.Kind != "" && e.object.StoredAsCBOR():
		countKey(c.unusual, "are built-in kinds stored as CBOR, which kube-apiserver does not read by default", e.key)
	}
}

// versionName matches the version names that a CRD may have.
var versionName = regexp.MustCompile(`^[a-z]([-a-z0-9]*[a-z0-9])?$`)

// foreignPrefix returns the prefix of a built-in object whose key fits only a longer prefix than the selected one.
func (c *objectChecker) foreignPrefix(e *entry) (string, bool) {
	if known, _ := e.object.BuiltIn(); !known || e.resource.Kind != "" || !strings.HasPrefix(e.key, c.all.prefix) {
		return "", false
	}
	prefix, ok := prefixOf(e.key)
	r, namespace, name, _ := object.ParseKey(strings.TrimPrefix(e.key, prefix+"/"))
	return prefix, ok && r.Kind == e.object.Kind() && namespace == e.object.Namespace() && name == e.object.Name()
}

func (c *objectChecker) judgeDecoded(e *entry) {
	if prefix, ok := c.foreignPrefix(e); ok {
		countKey(c.unchecked, "their keys have another prefix; use --etcd-prefix="+shellquote.Word(prefix), e.key)
		return
	}
	o := e.object
	var unnamed error
	defined, custom := c.defined[e.resource.Prefix]
	if custom {
		unnamed = checkIdentity(e.key, o, defined.Namespaced)
	} else if e.resource.Kind != "" && e.resource.Kind != "Event" { // events have no watch cache
		unnamed = checkIdentity(e.key, o, e.resource.Namespaced)
	}
	if unnamed == nil && (o.Name() != e.name || o.Namespace() != e.namespace) {
		countKey(c.unusual, "have a name that differs from their key; this is normal for other key layouts, such as kcp's", e.key)
	}
	stored := o.StoredAs()
	if c.all.masks(e.key, o) && stored != "v1 Secret" {
		stored = "another kind" // damage may have moved the data there
	}
	known, dropped := o.BuiltIn()
	versions, mistyped := c.definitions[e.resource.Prefix], o.CheckTypes()
	group, version, _ := strings.Cut(o.APIVersion(), "/")
	switch {
	case versions != nil && (group != e.resource.Group || !versionName.MatchString(version)): // no CRD can have listed it
		c.found(kindObject, e, "its apiVersion %q is not a version of the group %s", o.APIVersion(), e.resource.Group)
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
		countKey(c.unchecked, "they have a top-level list named items, which can make kubectl get fail", e.key)
	case versions != nil && o.Fields["items"] != nil: // it then fails to decode that list
		countKey(c.unchecked, "they have a top-level field named items, which can make kubectl get fail", e.key)
	case versions != nil:
	case e.resource.Kind != "" && o.Kind() != e.resource.Kind:
		c.found(kindObject, e, "it is stored as %s, but its key is that of a %s", stored, e.resource.Kind)
	case e.resource.Kind == "Eviction" && group == "policy": // the one built-in kind that an unrelated group has as well
		c.found(kindObject, e, "it is stored as %s, but its key is that of the group %s", stored, e.resource.Group)
	case dropped != 0 && o.Removed() != 0 && o.Removed() <= cmp.Or(c.minor, assumedMinor):
		countKey(c.unusual, "are of a kind that Kubernetes has removed; nothing reads them", e.key)
	case mistyped != nil:
		c.found(kindObject, e, "it cannot be decoded: %s", mistyped)
	case dropped != 0 && dropped <= cmp.Or(c.minor, assumedMinor):
		c.found(kindVersion, e, "it is stored as %s, which Kubernetes 1.%d and later cannot decode", stored, dropped)
	case dropped != 0:
		countKey(c.unchecked, fmt.Sprintf("they are stored as %s, which only releases before Kubernetes 1.%d can decode", stored, dropped), e.key)
	case !known && (e.resource.Kind != "" || len(o.Unknown) > 0):
		countKey(c.unchecked, fmt.Sprintf("they are stored as %s, which Kubernetes %s does not have", stored, object.Kubernetes()), e.key)
	case unnamed != nil:
		c.found(kindObject, e, "%s", unnamed)
	}
}

var errNoNamespace = errors.New("it has no metadata.namespace")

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
		return errNoNamespace
	case !keyNames(key, "", name), namespaced && !keyNames(key, o.Namespace(), name):
		return errors.New("its metadata.name or metadata.namespace does not match its key")
	}
	return nil
}

// keyNames reports whether a key ends with a namespace, if there is one, and a name. That holds
// for other key layouts too, such as kcp's.
func keyNames(key, namespace, name string) bool {
	if namespace != "" {
		name = namespace + "/" + name
	}
	return strings.HasSuffix(key, "/"+name)
}
