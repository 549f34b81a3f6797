package object

import (
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

// asServed changes an object as kube-apiserver does between reading and
// answering, where that shows in what it has written itself. It returns the path
// of a field that it has replaced although its type was wrong, or "".
func asServed(fields map[string]any) (mistyped string) {
	wantText := func(path string, value any) {
		if !hasType(value, schema.String) {
			mistyped = path
		}
	}
	switch nested.String(fields, "apiVersion") + " " + nested.String(fields, "kind") {
	case "v1 PersistentVolumeClaim":
		pending(fields)
	case "apps/v1 StatefulSet":
		for _, template := range nested.List(fields, "spec", "volumeClaimTemplates") {
			if claim, ok := template.(map[string]any); ok {
				wantText("spec.volumeClaimTemplates.apiVersion", claim["apiVersion"])
				wantText("spec.volumeClaimTemplates.kind", claim["kind"])
				claim["apiVersion"], claim["kind"] = "v1", "PersistentVolumeClaim"
				pending(claim)
			}
		}
	case "apiextensions.k8s.io/v1beta1 CustomResourceDefinition":
		// It is stored so to this day, but no longer served.
		fields["apiVersion"] = "apiextensions.k8s.io/v1"
		if spec, ok := fields["spec"].(map[string]any); ok {
			wantText("spec.version", spec["version"])
			if _, isList := spec["versions"].([]any); !isList && spec["versions"] != nil {
				mistyped = "spec.versions"
			}
			definitionSpec(spec)
		}
	}
	return mistyped
}

func pending(claim map[string]any) {
	if status, ok := claim["status"].(map[string]any); ok && (status["phase"] == nil || status["phase"] == "") {
		status["phase"] = "Pending"
	}
}

// definitionSpec makes the spec of a CustomResourceDefinition v1 of one of
// v1beta1, which has at the top what all versions have in common.
func definitionSpec(spec map[string]any) {
	versions, _ := spec["versions"].([]any)
	if name := nested.String(spec, "version"); len(versions) == 0 && name != "" {
		versions = []any{map[string]any{"name": name, "served": true, "storage": true}}
		spec["versions"] = versions
	}
	for common, name := range map[string]string{
		"validation": "schema", "subresources": "subresources",
		"additionalPrinterColumns": "additionalPrinterColumns", "selectableFields": "selectableFields",
	} {
		if value := spec[common]; value != nil {
			for _, version := range versions {
				if version, ok := version.(map[string]any); ok {
					version[name] = value
				}
			}
		}
		delete(spec, common)
	}
	delete(spec, "version")
	for _, version := range versions {
		for _, column := range nested.List(version, "additionalPrinterColumns") {
			if column, ok := column.(map[string]any); ok && column["JSONPath"] != nil {
				column["jsonPath"] = column["JSONPath"]
				delete(column, "JSONPath")
			}
		}
	}
	if spec["preserveUnknownFields"] == false {
		delete(spec, "preserveUnknownFields")
	}
	conversion, _ := spec["conversion"].(map[string]any)
	client, reviews := conversion["webhookClientConfig"], conversion["conversionReviewVersions"]
	if client == nil && reviews == nil {
		return
	}
	webhook := map[string]any{"conversionReviewVersions": reviews}
	if client != nil {
		webhook["clientConfig"] = client
	}
	conversion["webhook"] = webhook
	delete(conversion, "webhookClientConfig")
	delete(conversion, "conversionReviewVersions")
}
