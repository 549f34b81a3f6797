package operations

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// field is a changed field with short values. A missing value is empty.
type field struct{ path, before, after string }

const (
	maxValue = 32
	omitted  = "…" // a value that cannot be shown
)

// fieldsOf splits a new or removed map into its entries, such as an object's first label.
func fieldsOf(path string, before, after any) (all []field) {
	entries := nested.Map(before)
	if before == nil {
		entries = nested.Map(after)
	}
	if len(entries) == 0 || !plainMap.MatchString(path) {
		a, b := shortValues(path, before, after)
		return []field{{path, a, b}}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		entry := path + "." + name
		if strings.Contains(name, ".") {
			entry = path + "[" + name + "]"
		}
		if entry != query.LastAppliedPath {
			all = append(all, fieldsOf(entry, nested.Map(before)[name], nested.Map(after)[name])...)
		}
	}
	return all
}

var plainMap = regexp.MustCompile(`(^data|\.labels|\.annotations|\.limits|\.requests|\.nodeSelector)$`)

// shortValues keeps the parts in which two values differ.
func shortValues(path string, before, after any) (string, string) {
	a, b := valueText(before), valueText(after)
	switch {
	case strings.Contains(a+b, "\n") && a != "" && b != "":
		a, b = firstOwnLine(a, b), firstOwnLine(b, a)
	case strings.HasSuffix(path, ".image"):
		repository := a[:strings.LastIndexByte(a, ':')+1]
		if !strings.HasPrefix(b, repository) {
			repository = a[:strings.LastIndexByte(a, '/')+1]
		}
		if strings.HasPrefix(b, repository) {
			a, b = a[len(repository):], b[len(repository):]
		}
	}
	return query.Excerpts(a, b, maxValue)
}

func valueText(value any) string {
	switch text, _ := value.(string); {
	case value == nil:
		return ""
	case text == query.Masked, nested.Map(value) != nil, nested.List(value) != nil:
		return omitted
	case text != "":
		return text
	}
	text, _ := json.Marshal(value) // a number, a Boolean or an empty string
	return string(text)
}

// firstOwnLine returns the first line of a text that the other one lacks, in quotes.
func firstOwnLine(text, other string) string {
	shared := make(map[string]bool)
	for line := range strings.Lines(other) {
		shared[strings.TrimSpace(line)] = true
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); !shared[line] {
			return `"` + line + `"`
		}
	}
	return `""`
}

// obvious matches the parts of a path that say nothing.
var obvious = regexp.MustCompile(`^(spec\.(jobTemplate\.spec\.)?(template\.(spec\.)?)?)?(metadata\.|containers\[[^\]]*\]\.)?|\.value$`)

func (f field) String() string {
	name := obvious.ReplaceAllString(f.path, "")
	switch {
	case name == "annotations[kubectl.kubernetes.io/restartedAt]":
		return "restarted"
	case f.before == "" && f.after == omitted:
		return name + " added"
	case f.before == f.after:
		return name + " changed"
	case f.before == "":
		return name + " → " + f.after
	case f.after == "":
		return name + " removed"
	}
	return name + " " + f.before + " → " + f.after
}

// weight orders the details of an operation, the most telling first.
type weight int

const (
	lostData weight = iota
	image
	replicas
	deletion
	setting
	creation
	metadata
	bookkeeping // it changes with every release, and is shown only if nothing else is
)

var versionMark = regexp.MustCompile(`metadata\.(labels|annotations)[.\[](.*/)?(version|chart|checksum/.*|revision|change-cause)\]?$|^apiVersion$`)

func (f field) weight() weight {
	switch {
	case versionMark.MatchString(f.path):
		return bookkeeping
	case strings.Contains(f.path, "metadata."):
		return metadata
	case strings.HasSuffix(f.path, ".image"):
		return image
	case f.path == "spec.replicas":
		return replicas
	}
	return setting
}

// ComparePaths sorts the most telling field first.
func ComparePaths(a, b string) int {
	return cmp.Compare(field{path: a}.weight(), field{path: b}.weight())
}
