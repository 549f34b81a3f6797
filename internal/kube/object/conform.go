package object

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

// StoredAs returns the apiVersion and kind in the store, as "apps/v1 Deployment".
func (o Object) StoredAs() string { return cmp.Or(o.storedAs, o.APIVersion()) + " " + o.Kind() }

// BuiltIn reports whether some known release of Kubernetes has the object's kind in its version.
// dropped is the first minor release that cannot decode it, such as 29 for 1.29, or 0.
func (o Object) BuiltIn() (known bool, dropped int) {
	name := o.StoredAs()
	switch name { // these are not in k8s.io/api
	case "apiextensions.k8s.io/v1 CustomResourceDefinition", "apiregistration.k8s.io/v1 APIService", "apiregistration.k8s.io/v1beta1 APIService":
		return true, 0
	}
	_, known = table().Kinds[name]
	return known, table().Dropped[name]
}

// Removed returns the minor release of Kubernetes that dropped the last version of the object's
// kind, or 0 if a version remains or the kind is not built in.
func (o Object) Removed() (minor int) {
	suffix := " " + o.Kind()
	for name := range table().Kinds {
		if strings.HasSuffix(name, suffix) && table().Dropped[name] == 0 {
			return 0
		}
	}
	for name, dropped := range table().Dropped {
		if strings.HasSuffix(name, suffix) {
			minor = max(minor, dropped)
		}
	}
	return minor
}

// StoredAsYAML reports whether the value was YAML, which kube-apiserver reads only for built-in kinds.
func (o Object) StoredAsYAML() bool { return o.yaml }

// StoredAsProtobuf reports whether the value was protobuf, which kube-apiserver reads only for built-in kinds.
func (o Object) StoredAsProtobuf() bool { return o.storedAs != "" }

// StoredAsCBOR reports whether the value was CBOR.
func (o Object) StoredAsCBOR() bool { return o.cbor }

// StoredCompressed reports whether the value had the frame of Kubernetes' storage compression.
func (o Object) StoredCompressed() bool { return o.compressed }

// CheckTypes returns an error if a field of a built-in kind has a type that kube-apiserver
// rejects, such as text in place of a number, a number that overflows or a malformed quantity.
// The error names the field, never its value.
func (o Object) CheckTypes() error {
	var path string
	if at, known := table().Kinds[o.StoredAs()]; known {
		path = cmp.Or(o.mistyped(at, o.Fields), o.mistypedAnnotation())
	} else if known, _ := o.BuiltIn(); known {
		path = o.mistypedExtension()
	}
	if known, _ := o.BuiltIn(); known && o.badField != "" {
		path = o.badField
	}
	if path != "" {
		return fmt.Errorf("the field %s has the wrong type or an invalid value", strings.TrimPrefix(path, "."))
	}
	return nil
}

// mistypedAnnotation returns the path of an annotation that kube-apiserver fails to convert to a number, or "".
func (o Object) mistypedAnnotation() string {
	var name string
	switch o.StoredAs() {
	case "apps/v1 DaemonSet":
		name = "deprecated.daemonset.template.generation"
	case "apps/v1 Deployment":
		name = "deprecated.deployment.rollback.to"
	default:
		return ""
	}
	text, set := nested.Map(o.Fields, "metadata", "annotations")[name].(string)
	if _, err := strconv.ParseInt(text, 10, 64); err == nil || !set || text == "" && o.Kind() == "Deployment" {
		return ""
	}
	return "metadata.annotations[" + name + "]"
}

// mistyped returns the path of the first field with a wrong type, or "".
func (o Object) mistyped(message int, fields map[string]any) string {
	for _, f := range table().Messages[message] {
		if f.Name == "" {
			if path := o.mistyped(f.Message, fields); path != "" {
				return path
			}
			continue
		}
		value := fields[f.Name]
		if value == nil || f.Removed {
			continue
		}
		values, ok := []any{value}, true
		switch f.Shape {
		case schema.List:
			values, ok = value.([]any)
		case schema.Map:
			var entries map[string]any
			entries, ok = value.(map[string]any)
			values = slices.Collect(maps.Values(entries))
		}
		if !ok || slices.ContainsFunc(values, func(v any) bool { return !hasType(v, f.Type) || o.overflows(v, f) }) {
			return "." + f.Name
		}
		for _, v := range values {
			if inner, ok := v.(map[string]any); ok && f.Type == schema.Struct {
				if path := o.mistyped(f.Message, inner); path != "" {
					return "." + f.Name + path
				}
			}
		}
	}
	return ""
}

// overflows reports whether a number is too large for its field. Protobuf decoders truncate it.
func (o Object) overflows(value any, f schema.Field) bool {
	n, _ := value.(int64)
	return o.storedAs == "" && (f.Int32 || f.Type == schema.IntOrString) && n != int64(int32(n))
}

func hasType(value any, t schema.Type) bool {
	if t == schema.JSON {
		return true
	}
	switch value := value.(type) {
	case string:
		return textHasType(value, t)
	case int64:
		return t == schema.Int || t == schema.IntOrString || t == schema.Quantity
	case float64:
		return t == schema.Quantity
	case bool:
		return t == schema.Bool
	case map[string]any:
		return t == schema.Struct
	case []any:
		return t == schema.Strings || t == schema.Bytes && !slices.ContainsFunc(value, func(item any) bool {
			n, whole := item.(int64)
			return item != nil && (!whole || n < 0 || n > 255)
		})
	}
	return true // null
}

func textHasType(text string, t schema.Type) bool {
	var err error
	switch t {
	case schema.Bytes:
		_, err = base64.StdEncoding.DecodeString(text)
	case schema.Time:
		_, err = time.Parse(time.RFC3339, text)
	case schema.MicroTime: // exactly six fractional digits
		_, err = time.Parse("2006-01-02T15:04:05.000000Z07:00", text)
	case schema.Duration:
		_, err = time.ParseDuration(text)
	case schema.Quantity:
		text = strings.TrimSpace(text)
		parts := quantityText.FindStringSubmatch(text)
		if text == "" || parts == nil {
			return false
		}
		_, err = strconv.ParseInt(cmp.Or(parts[1], "0"), 10, 64)
	default:
		return t == schema.String || t == schema.IntOrString
	}
	return err == nil
}

var quantityText = regexp.MustCompile(`^[+-]?[0-9]*\.?[0-9]*(?:[KMGTPE]i|[numkMGTPE]|[eE]([+-]?[0-9]+))?$`)
