package kubemeta

import (
	"bytes"
	"iter"
	"slices"
	"strings"
)

// ManagedFields yields the stored form of an object's managedFields, in one part or several. It yields nothing for a value that
// cannot be read.
func ManagedFields(value []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if envelope, ok := bytes.CutPrefix(value, []byte("k8s\x00")); ok {
			for number, entry := range fields(field(field(envelope, 2), 1)) {
				if number == 17 && !yield(entry) {
					return
				}
			}
		} else if entries := member(member(value, "metadata"), "managedFields"); bytes.Contains(entries, []byte("{")) {
			yield(entries)
		}
	}
}

func member(object []byte, wanted string) []byte {
	if !bytes.HasPrefix(object, []byte("{")) {
		return nil
	}
	for name, value := range members(object) {
		if string(name) == wanted {
			return value
		}
	}
	return nil
}

// Without returns a JSON object without the fields at some paths, such as spec.versions. Skipping a field costs a small
// part of decoding it. Any other value is returned as it is.
func Without(value []byte, paths ...string) []byte {
	if !bytes.HasPrefix(value, []byte("{")) || !bytes.HasSuffix(bytes.TrimSpace(value), []byte("}")) {
		return value
	}
	kept := []byte("{")
	for name, part := range members(value) {
		if slices.Contains(paths, string(name)) {
			continue
		}
		var inner []string
		for _, path := range paths {
			if rest, ok := strings.CutPrefix(path, string(name)+"."); ok {
				inner = append(inner, rest)
			}
		}
		if inner != nil {
			part = Without(part, inner...)
		}
		if len(kept) > 1 {
			kept = append(kept, ',')
		}
		kept = append(append(kept, `"`+string(name)+`":`...), part...)
	}
	return append(kept, '}')
}

// SameButStatus reports whether two versions are known to differ only in their status and its field managers.
func (m Meta) SameButStatus(other Meta) bool {
	names := func(m Meta) (all []string) {
		for _, e := range m.managers {
			if !e.status {
				all = append(all, e.name)
			}
		}
		return all
	}
	return m.Intent != 0 && m.Intent == other.Intent && slices.Equal(names(m), names(other))
}
