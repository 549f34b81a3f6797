package undo

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/printable"
)

// The limits of a step's diff.
const (
	maxLines = 12
	maxValue = 60
)

// describe returns a short diff of masked fields.
func describe(fields []change.Field) (lines []string) {
	for _, f := range fields {
		before, after := nested.String(f.Before), nested.String(f.After)
		switch {
		case f.Path == objects.LastAppliedPath && len(fields) > 1:
		case strings.Contains(before, "\n") && strings.Contains(after, "\n"):
			lines = append(append(lines, f.Path+":"), changedLines(before, after)...)
		default:
			before, after = excerpts(valueText(f.Before), valueText(f.After))
			lines = append(lines, f.Path+": "+before+" → "+after)
		}
	}
	if len(lines) > maxLines+1 {
		lines = append(lines[:maxLines], fmt.Sprintf("… %d more lines", len(lines)-maxLines))
	}
	for i, line := range lines {
		lines[i] = printable.Line(line)
	}
	return lines
}

func valueText(value any) string {
	if value == nil {
		return "none"
	}
	text, _ := client.Marshal(value) // it was decoded from JSON or protobuf
	return string(text)
}

// excerpts shortens two texts to the part where they begin to differ.
func excerpts(a, b string) (string, string) {
	const context = 20
	x, y, common := []rune(a), []rune(b), 0
	for common < min(len(x), len(y)) && x[common] == y[common] {
		common++
	}
	if max(len(x), len(y)) > maxValue && common > context {
		a, b = "…"+string(x[common-context:]), "…"+string(y[common-context:])
	}
	return shorten(a, maxValue), shorten(b, maxValue)
}

func shorten(text string, most int) string {
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return text
}

func changedLines(before, after string) (lines []string) {
	_, hunks, _ := strings.Cut(string(diff.Diff("a", []byte(before), "b", []byte(after))), "\n@@")
	for line := range strings.SplitSeq(hunks, "\n") {
		if strings.HasPrefix(line, "-") || strings.HasPrefix(line, "+") {
			lines = append(lines, "  "+shorten(line, 2*maxValue))
		}
	}
	return lines
}

// certificate matches the start of a certificate in PEM, plain or in base64.
var certificate = regexp.MustCompile(`-----BEGIN CERT|LS0tLS1CRUdJTiBDRVJU`)

// credentialNotes warns if going from now to target brings back a credential. now is nil for a deleted object.
func credentialNotes(now, target map[string]any) []string {
	secret := object.Object{Fields: target}.IsSecret() && target["type"] != "helm.sh/release.v1"
	for _, f := range change.Compare(now, target) {
		if certificate.MatchString(valueText(f.After)) {
			return []string{"brings back an earlier certificate, which may have been rotated, revoked or have expired"}
		}
	}
	for name, value := range nested.Map(target, "data") {
		if secret && !same(value, nested.Map(now, "data")[name]) {
			return []string{"brings back earlier credentials, which may have been rotated or revoked"}
		}
	}
	return nil
}

// gitOps has the labels, annotations and field managers of the programs that enforce a repository.
var gitOps = []struct {
	name  string
	marks []string
}{
	{"Argo CD", []string{"argocd.argoproj.io/tracking-id", "argocd.argoproj.io/instance", "argocd-controller"}},
	{"Flux", []string{"kustomize.toolkit.fluxcd.io/name", "helm.toolkit.fluxcd.io/name", "kustomize-controller", "helm-controller"}},
}

func gitOpsNotes(fields map[string]any) (notes []string) {
	marked := func(mark string) bool {
		return nested.String(fields, "metadata", "labels", mark) != "" || nested.String(fields, "metadata", "annotations", mark) != "" ||
			slices.Contains(objects.Managers(fields), mark)
	}
	for _, program := range gitOps {
		if slices.ContainsFunc(program.marks, marked) {
			notes = append(notes, program.name+" manages it, and will change it back unless you suspend the sync or revert the commit")
		}
	}
	return notes
}
