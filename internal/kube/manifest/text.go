package manifest

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// keepBytes moves a ConfigMap's entries that are not UTF-8 to binaryData. A protobuf client can
// store any bytes in a string, but JSON and YAML cannot carry them.
func (m *Maker) keepBytes(configMap map[string]any) {
	data := nested.Map(configMap, "data")
	for _, name := range slices.Sorted(maps.Keys(data)) {
		text := nested.String(data, name)
		if utf8.ValidString(text) {
			continue
		}
		if nested.Map(configMap, "binaryData") == nil {
			configMap["binaryData"] = make(map[string]any)
		}
		nested.Map(configMap, "binaryData")[name] = base64.StdEncoding.EncodeToString([]byte(text))
		delete(data, name)
		m.warn("has bytes that are not UTF-8 in %s, so this entry moves to binaryData; pods can mount it, but not use it as a variable", name)
	}
}

func (m *Maker) warnInvalidText(fields map[string]any) {
	if m.Warn == nil { // the search visits every field
		return
	}
	if paths := invalidText("", fields); len(paths) > 0 {
		m.warn("has bytes that are not UTF-8, and is restored with U+FFFD in their place: %s", strings.Join(paths, ", "))
	}
}

// invalidText returns the sorted paths of the strings that are not UTF-8.
func invalidText(path string, value any) (paths []string) {
	if !utf8.ValidString(nested.String(value)) {
		return []string{strings.TrimPrefix(path, ".")}
	}
	for name, field := range nested.Map(value) {
		paths = append(paths, invalidText(path+"."+name, field)...)
	}
	for i, item := range nested.List(value) {
		paths = append(paths, invalidText(fmt.Sprintf("%s[%d]", path, i), item)...)
	}
	slices.Sort(paths)
	return paths
}
