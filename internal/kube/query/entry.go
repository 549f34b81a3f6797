package query

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Entry is a version of a key, with its object if it has one. Its values are valid only
// as long as those of the version.
type Entry struct {
	past.Version
	Key       string
	Resource  object.Resource // without a Name if the key is not kube-apiserver's
	Namespace string
	Name      string
	Object    object.Object // without Fields if there is none
	Err       error         // why there is no object

	writtenBack bool      // its managedFields are those of an earlier version; see ManagerHistory
	now, before *decoding // of Value and Before, if ManagerHistory has them
}

// ParseKey parses the key of a version.
func (o *Store) ParseKey(v *past.Version) *Entry {
	e := &Entry{Version: *v, Key: string(v.Key)}
	if rest, ok := strings.CutPrefix(e.Key, o.Prefix); ok {
		e.Resource, e.Namespace, e.Name, _ = object.ParseKey(rest)
	}
	return e
}

// Peek decodes a version without masking secrets or counting unknown fields. Its object must not be printed.
func (o *Store) Peek(v *past.Version) *Entry {
	e := o.ParseKey(v)
	if !v.Deleted {
		e.Object, e.Err = o.DecodeUnmasked(e.Key, v.Value, v.Revision)
	}
	return e
}

// PeekWithout is Peek for a caller that does not need the fields at some paths. They are left out where that saves time.
func (o *Store) PeekWithout(v *past.Version, paths ...string) *Entry {
	plain, err := o.Keys.Decrypt(string(v.Key), v.Value)
	if err != nil || v.Deleted || len(paths) == 0 {
		return o.Peek(v)
	}
	e := o.ParseKey(v)
	e.Object, e.Err = o.decodePlain(e.Key, kubemeta.Without(plain, paths...), v.Revision)
	return e
}

// SchemaPaths are the large fields of a custom resource definition.
var SchemaPaths = []string{"spec.versions", "spec.validation"}

// DecodeEntry decodes a version for printing. It masks secrets, unless ShowSecrets is set.
func (o *Store) DecodeEntry(v *past.Version) *Entry {
	e := o.Peek(v)
	switch {
	case v.Deleted:
	case o.Masks(e.Key, e.Object):
		e.Object.Mask()
	case !o.ShowSecrets:
		e.Object.MaskSecrets() // in a List
	}
	if len(e.Object.Unknown) > 0 {
		o.unknownCount++
		o.unknownExample = e.Object.Unknown[0]
	}
	return e
}

// UnknownFields returns a warning if DecodeEntry has met fields from a newer Kubernetes, or "".
// became says what happened to them.
func (o *Store) UnknownFields(became string) string {
	if o.unknownCount == 0 {
		return ""
	}
	return fmt.Sprintf("%s fields that Kubernetes %s does not know, such as %s; they were %s",
		Count(o.unknownCount, "object has", "objects have"), object.Kubernetes(), escape(o.unknownExample), became)
}

// DecodeUnmasked decodes a value without masking secrets, for comparisons. Its result must not
// be printed.
func (o *Store) DecodeUnmasked(key string, value []byte, revision int64) (object.Object, error) {
	value, err := o.Keys.Decrypt(key, value)
	if err != nil {
		return object.Object{}, err
	}
	return o.decodePlain(key, value, revision)
}

func (o *Store) decodePlain(key string, value []byte, revision int64) (object.Object, error) {
	decode := object.Decode
	if o.SkipManaged {
		decode = object.DecodeShort
	}
	decoded, err := decode(value, revision)
	if err != nil && string(value) == pack.ThinnedValue {
		return decoded, past.ErrThinned
	}
	if err != nil && string(value) == pack.PurgedValue {
		return decoded, past.ErrPurged
	}
	if err != nil && string(value) == archive.LostValue {
		return decoded, fmt.Errorf("%w: its value was damaged and is lost; a backup may have it", err)
	}
	if err != nil && !errors.Is(err, object.ErrUnsupported) && o.Masks(key, decoded) {
		err = ErrHiddenSecret
	}
	return decoded, err
}

// Title returns the object's name as kubectl get -o name prints it, or the key.
func (e *Entry) Title() string {
	if e.Resource.Name == "" {
		return e.Key
	}
	kind := strings.ToLower(cmp.Or(e.Resource.Kind, e.Object.Kind(), e.Resource.Name)) // a damaged object may have any kind
	if e.Resource.Group != "" {
		kind += "." + e.Resource.Group
	}
	return kind + "/" + e.Name
}

// FullTitle returns the name of an object with its namespace, for a report. A command needs Arguments.
func (e *Entry) FullTitle() string {
	if e.Namespace == "" {
		return escape(e.Title())
	}
	return escape(e.Title() + " -n " + e.Namespace)
}

// Arguments is FullTitle, quoted for a command of kubectl or keelson.
func (e *Entry) Arguments() string {
	if e.Namespace == "" {
		return escape(shellquote.Word(e.Title()))
	}
	return escape(shellquote.Word(e.Title()) + " -n " + shellquote.Word(e.Namespace))
}

// ErrNoNamespace means that an object of a namespaced resource names no namespace.
var ErrNoNamespace = errors.New("it has no metadata.namespace")

// KeyNames reports whether a key ends with a namespace, if there is one, and a name. That holds
// for other key layouts too, such as kcp's.
func KeyNames(key, namespace, name string) bool {
	if namespace != "" {
		name = namespace + "/" + name
	}
	return strings.HasSuffix(key, "/"+name)
}
