package object

import (
	"encoding/json"
	"maps"
	"strconv"
	"unicode/utf8"

	"go.yaml.in/yaml/v2"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// YAML returns what kubectl get -o yaml prints, without managedFields.
func (o Object) YAML() ([]byte, error) { return PrintYAML(o.withoutManagedFields().Fields) }

// JSON returns what kubectl get -o json prints, without managedFields.
func (o Object) JSON() ([]byte, error) { return PrintJSON(o.withoutManagedFields().Fields) }

// List returns the List object in which kubectl wraps any number of objects.
func List(objects []Object) Object {
	items := make([]any, len(objects))
	for i, o := range objects {
		items[i] = o.Fields
	}
	return Object{Fields: map[string]any{
		"apiVersion": "v1", "kind": "List", "metadata": map[string]any{"resourceVersion": ""}, "items": items,
	}}
}

// PrintYAML returns all fields in kubectl's YAML, as kubectl get
// --show-managed-fields does.
func PrintYAML(fields map[string]any) ([]byte, error) { return yaml.Marshal(yamlValue(fields)) }

// yamlValue converts a value as kubectl does before it prints YAML: its round trip through
// JSON changes the types of numbers. Unlike kubectl, it accepts all control characters.
func yamlValue(value any) any {
	switch value := value.(type) {
	case map[string]any:
		converted := make(map[string]any, len(value))
		for name, v := range value {
			converted[validUTF8(name)] = yamlValue(v)
		}
		return converted
	case []any:
		converted := make([]any, len(value))
		for i, v := range value {
			converted[i] = yamlValue(v)
		}
		return converted
	case string:
		return validUTF8(value)
	case float64:
		text, err := json.Marshal(value)
		if err != nil {
			return value
		}
		if whole, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return whole
		}
		if whole, err := strconv.ParseUint(string(text), 10, 64); err == nil {
			return whole
		}
	}
	return value
}

// validUTF8 replaces each invalid byte with U+FFFD, as encoding/json does.
func validUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s))
}

// PrintJSON returns all fields in kubectl's JSON, as kubectl get
// --show-managed-fields does.
func PrintJSON(fields map[string]any) ([]byte, error) {
	data, err := json.MarshalIndent(fields, "", "    ")
	return append(data, '\n'), err
}

// managedFields is the metadata field that records which program set which fields.
const managedFields = "managedFields"

// withoutManagedFields returns a copy without managedFields, and does not modify o.
func (o Object) withoutManagedFields() Object {
	if items, ok := o.Fields["items"].([]any); ok && o.Kind() == "List" {
		short := make([]any, len(items))
		for i, item := range items {
			short[i] = Object{Fields: nested.Map(item)}.withoutManagedFields().Fields
		}
		o.Fields = maps.Clone(o.Fields)
		o.Fields["items"] = short
		return o
	}
	if metadata := nested.Map(o.Fields, "metadata"); metadata[managedFields] != nil {
		metadata = maps.Clone(metadata)
		delete(metadata, managedFields)
		o.Fields = maps.Clone(o.Fields)
		o.Fields["metadata"] = metadata
	}
	return o
}
