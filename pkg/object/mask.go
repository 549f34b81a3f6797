package object

import (
	"encoding/json"
	"strings"

	"github.com/keelson-io/keelson/internal/nested"
)

// lastApplied is where kubectl apply keeps what it was given.
const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// masked is what a masked value shows: as many stars for each.
const masked = "***"

// MaskSecrets replaces the data of a Secret, and of those in a List, also where
// kubectl apply keeps a copy of it. It changes Fields.
func (o Object) MaskSecrets() {
	if items, ok := o.Fields["items"].([]any); ok && strings.HasSuffix(o.Kind(), "List") {
		for _, item := range items {
			Object{Fields: nested.Map(item)}.MaskSecrets()
		}
		return
	}
	if o.Kind() != "Secret" || o.APIVersion() != "v1" {
		return
	}
	maskValues(o.Fields)
	annotations := nested.Map(o.Fields, "metadata", "annotations")
	applied, ok := annotations[lastApplied].(string)
	if !ok {
		return
	}
	annotations[lastApplied] = masked
	if value, err := parseJSON([]byte(applied)); err == nil {
		if fields, ok := value.(map[string]any); ok {
			maskValues(fields)
			if short, err := json.Marshal(fields); err == nil {
				annotations[lastApplied] = string(short) + "\n" // as kubectl writes it
			}
		}
	}
}

func maskValues(fields map[string]any) {
	for _, name := range []string{"data", "stringData"} {
		switch values := fields[name].(type) {
		case nil:
		case map[string]any:
			for key := range values {
				values[key] = masked
			}
		default:
			fields[name] = masked
		}
	}
}
