package object

import (
	"bytes"
	"encoding/json"
	"testing"

	"go.yaml.in/yaml/v2"
	"google.golang.org/protobuf/encoding/protowire"
)

// FuzzDecode: whatever a value is, reading and printing it ends, with an error
// or with YAML and JSON.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(widget))
	f.Add([]byte(`{"apiVersion":"v1","kind":"Secret","data":{"a":"Yg=="},"metadata":{"annotations":{"copy":"{\"data\":{\"a\":\"Yg==\"}}"}}}`))
	metadata := message(1, "web", 3, "shop", 8, message(1, 1767323045, 2, 0), 11, message(1, "app", 2, "web"), 17, message(1, "kubectl", 7, message(1, `{"f:data":{}}`)))
	f.Add(stored("v1", "Secret", message(1, metadata, 2, message(1, "key", 2, "value"), 3, "Opaque")))
	f.Add(stored("v1", "Pod", message(1, metadata, 2, message(2, message(1, "web", 7, message(2, "PORT", 3, "80")), 99, "new"), 3, message())))
	f.Add(stored("v1", "Service", message(1, metadata, 2, message(1, message(3, 80, 4, message(1, 1, 3, "http"))))))
	f.Add(stored("coordination.k8s.io/v1", "Lease", message(1, metadata, 2, message(1, "a", 4, message(1, 1767323045, 2, 600000)))))
	f.Add(stored("example.com/v1", "Unheard", message(1, metadata, 2, message(1, 3, 1, 4, 2, "\xff\x00"), 3, "text")))
	f.Add([]byte("k8s:enc:aescbc:v1:key1:0123456789abcdef"))
	f.Add([]byte(widgetYAML))
	f.Add([]byte(widgetCBOR))
	f.Add(deflated(f, []byte(widget)))
	f.Fuzz(func(t *testing.T, value []byte) {
		o, err := Decode(value, 1)
		if err != nil {
			return
		}
		_ = o.CheckTypes() // it must only return
		o.MaskSecrets()
		yamlText, err := o.YAML()
		if err != nil {
			t.Fatalf("YAML: %v", err)
		}
		jsonText, err := o.JSON()
		if err != nil {
			t.Fatalf("JSON: %v", err)
		}
		// kubectl makes its YAML so, where it can.
		var fields any
		if bytes.ContainsAny(jsonText, "\u0085\ufeff") || yaml.Unmarshal(jsonText, &fields) != nil { // it loses these
			return
		}
		if want, err := yaml.Marshal(fields); err != nil || !bytes.Equal(yamlText, want) {
			t.Fatalf("YAML %v\n%s\nof the JSON\n%s", err, yamlText, want)
		}
		if !json.Valid(jsonText) {
			t.Fatalf("JSON %s", jsonText)
		}
	})
}

// stored returns a value as kube-apiserver writes it.
func stored(apiVersion, kind string, fields []byte) []byte {
	return append(bytes.Clone(magic), message(1, message(1, apiVersion, 2, kind), 2, fields, 3, "", 4, "")...)
}

// message encodes fields, each as its number and its value.
func message(fields ...any) []byte {
	var data []byte
	for i := 0; i < len(fields); i += 2 {
		number := protowire.Number(fields[i].(int))
		switch value := fields[i+1].(type) {
		case int:
			data = protowire.AppendVarint(protowire.AppendTag(data, number, protowire.VarintType), uint64(value))
		case string:
			data = protowire.AppendString(protowire.AppendTag(data, number, protowire.BytesType), value)
		case []byte:
			data = protowire.AppendBytes(protowire.AppendTag(data, number, protowire.BytesType), value)
		}
	}
	return data
}
