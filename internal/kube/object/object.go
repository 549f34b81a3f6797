// Package object turns what kube-apiserver stores into what kubectl prints.
//
// kube-apiserver stores most objects as protobuf, which carries neither field names nor
// whether kubectl prints an empty field. table.json.gz has both for every kind of many
// Kubernetes releases; "make kubernetes-table" generates it. Objects may also be stored as JSON,
// YAML or CBOR, and any of these may be compressed and then encrypted.
//
// Values are untrusted: decoding uses memory in proportion to the decompressed value, and fails
// if it is damaged.
package object

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

// ErrEncrypted: the value is encrypted, and Keys.Decrypt had no key for it.
var ErrEncrypted = errors.New("encrypted")

// ErrNotObject: the value is not an object of Kubernetes.
var ErrNotObject = errors.New("not a Kubernetes object")

// ErrUnsupported means that the value is intact, but in a form that this package does not know.
var ErrUnsupported = errors.New("unknown to this version of keelson")

// Object is a Kubernetes object in the form that kubectl prints.
type Object struct {
	// Fields has JSON's values: map[string]any, []any, string, bool, nil, int64
	// and float64.
	Fields map[string]any

	// Unknown has the paths of fields that only a newer Kubernetes knows, as
	// "spec.27": 27 is the number that protobuf has in place of the name. Of an
	// object of an unknown kind these are all fields but those of the metadata.
	// Fields that Kubernetes has removed are listed by name, unless they are empty.
	Unknown []string

	storedAs   string // the apiVersion in the store, if Fields has another
	yaml       bool
	cbor       bool
	compressed bool
	badField   string // a stored field that had the wrong type, and that Fields does not keep
}

// DropUnknown removes the Unknown fields, which no API server would take, and
// returns their paths.
func (o *Object) DropUnknown() []string {
	dropped := o.Unknown
	for _, path := range dropped {
		drop(o.Fields, strings.Split(path, "."))
	}
	o.Unknown = nil
	return dropped
}

// drop removes a field, in each element of the lists on its way.
func drop(value any, path []string) {
	switch value := value.(type) {
	case map[string]any:
		if len(path) == 1 {
			delete(value, path[0])
		} else {
			drop(value[path[0]], path[1:])
		}
	case []any:
		for _, element := range value {
			drop(element, path)
		}
	}
}

// Decode decodes a stored value, using revision as its resourceVersion. Any error other than
// ErrEncrypted, ErrUnsupported and ErrNotObject means that the value is damaged.
func Decode(value []byte, revision int64) (Object, error) { return decode(value, revision, false) }

// DecodeShort is Decode, but skips managedFields in protobuf, where they can be a third of
// the object.
func DecodeShort(value []byte, revision int64) (Object, error) { return decode(value, revision, true) }

func decode(value []byte, revision int64, short bool) (Object, error) {
	var o Object
	var err error
	if encrypted(value) {
		return o, encryptedError(value)
	}
	compressed := bytes.HasPrefix(value, compressedMagic)
	if compressed {
		if value, err = decompress(value); err != nil {
			return o, fmt.Errorf("compression: %w", err)
		}
	}
	switch {
	case isProtobuf(value):
		o, err = decodeProtobuf(value, short)
	case isJSON(value):
		o, err = decodeJSON(value)
	case bytes.HasPrefix(value, cborMagic):
		o, err = decodeCBOR(value)
		o.cbor = true
	default:
		o, err = decodeYAML(value)
		o.yaml = true
	}
	if err != nil {
		return Object{}, err
	}
	o.compressed = compressed
	o.badField = asServed(o.Fields)
	metadata, ok := o.Fields["metadata"].(map[string]any)
	if !ok && o.Fields["metadata"] != nil {
		return Object{}, errors.New("the field metadata has the wrong type")
	}
	if !ok {
		metadata = make(map[string]any)
		o.Fields["metadata"] = metadata
	}
	if !hasType(metadata["resourceVersion"], schema.String) {
		o.badField = "metadata.resourceVersion"
	}
	metadata["resourceVersion"] = strconv.FormatInt(revision, 10)
	return o, nil
}

// APIVersion returns the group and version, as apps/v1.
func (o Object) APIVersion() string { return nested.String(o.Fields, "apiVersion") }

// Kind returns the kind, as Deployment.
func (o Object) Kind() string { return nested.String(o.Fields, "kind") }

// Namespace returns the namespace, which is empty for objects of the cluster.
func (o Object) Namespace() string { return nested.String(o.Fields, "metadata", "namespace") }

// Name returns the name.
func (o Object) Name() string { return nested.String(o.Fields, "metadata", "name") }
