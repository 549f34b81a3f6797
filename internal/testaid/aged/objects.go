package aged

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// object is the state of a generated object.
type object struct {
	kind, namespace, name string
	uid                   uint64
	owner                 string // the kind of its controller
	items                 int    // variables, data entries or resources
	edits, updates        int64  // of its spec, and of its status
	created, deleting     time.Time
	managers              []manager
	owned, settings       string // parts of the value that never change
}

type manager struct {
	name   string
	status bool
	at     time.Time
}

const definitionKind = "CustomResourceDefinition"

// kinds has the API version and the key prefix of each kind.
var kinds = map[string][2]string{
	"Namespace": {"v1", "namespaces"}, "Pod": {"v1", "pods"}, "ConfigMap": {"v1", "configmaps"}, "Secret": {"v1", "secrets"},
	"Service": {"v1", "services/specs"}, "Deployment": {"apps/v1", "deployments"}, "ReplicaSet": {"apps/v1", "replicasets"},
	"Lease": {"coordination.k8s.io/v1", "leases"}, "Application": {"argoproj.io/v1alpha1", "argoproj.io/applications"},
	"PolicyReport": {"wgpolicyk8s.io/v1alpha2", "wgpolicyk8s.io/policyreports"},
	definitionKind: {"apiextensions.k8s.io/v1", "apiextensions.k8s.io/customresourcedefinitions"},
}

func (o *object) key() string { return path.Join("/registry", kinds[o.kind][1], o.namespace, o.name) }

// text returns what distinguishes item i from all others.
func (o *object) text(i int) string {
	return strconv.FormatUint((o.uid+uint64(i))*0x9e3779b97f4a7c15>>24, 36)
}

// fields returns the set of fields that a manager owns.
func (o *object) fields(m manager) string {
	if m.status {
		return `{"f:status":{"f:conditions":{},"f:message":{},"f:observedGeneration":{},"f:summary":{}}}`
	}
	if o.owned != "" {
		return o.owned
	}
	set := `{"f:metadata":{"f:labels":{"f:app":{},"f:version":{}}},"f:spec":{".":{}`
	for i := range min(o.items, 12) {
		set += fmt.Sprintf(`,"k:{\"name\":\"SETTING_%d\"}":{".":{},"f:name":{},"f:value":{}}`, i)
	}
	o.owned = set + "}}"
	return o.owned
}

func field(number protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
}

func integer(number protowire.Number, value int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), uint64(value)))
}

func pair(number protowire.Number, name, value string) string {
	return field(number, field(1, name), field(2, value))
}

// value encodes the object as kube-apiserver stores it.
func (o *object) value() string {
	if o.kind == "Application" || o.kind == "PolicyReport" || o.kind == definitionKind {
		return o.json()
	}
	return "k8s\x00" + pair(1, kinds[o.kind][0], o.kind) + field(2, field(1, o.metadata()), o.body())
}

func (o *object) metadata() string {
	m := field(1, o.name) + field(3, o.namespace) + field(5, fmt.Sprintf("%032x", o.uid)) + field(8, integer(1, o.created.Unix()))
	if !o.deleting.IsZero() {
		m += field(9, integer(1, o.deleting.Unix()))
	}
	m += pair(11, "app", o.name) + pair(11, "version", fmt.Sprint(o.edits))
	if o.owner != "" {
		m += field(13, field(1, o.owner), field(3, "owner"), field(4, o.text(-1)), field(5, "apps/v1"), integer(6, 1))
	}
	for _, e := range o.managers {
		entry := field(1, e.name) + field(2, "Update") + field(3, kinds[o.kind][0]) + field(4, integer(1, e.at.Unix())) +
			field(6, "FieldsV1") + field(7, field(1, o.fields(e)))
		if e.status {
			entry += field(8, "status")
		}
		m += field(17, entry)
	}
	return m
}

func (o *object) body() string {
	settings := func(number protowire.Number) string {
		if o.settings != "" {
			return o.settings
		}
		all := make([]string, o.items)
		for i := range all {
			all[i] = pair(number, fmt.Sprint("SETTING_", i), "https://"+o.text(i)+".internal.example.com/api/v1/"+o.name)
		}
		o.settings = strings.Join(all, "")
		return o.settings
	}
	pod := func() string {
		return field(2, field(2, field(1, "main"), field(2, fmt.Sprintf("example.com/%s:1.%d", o.name, o.edits)), settings(7)))
	}
	switch o.kind {
	case "Pod":
		return pod() + field(3, field(1, "Running"), field(3, fmt.Sprint("probe ", o.updates)))
	case "Deployment", "ReplicaSet":
		template := field(3, field(1, pair(11, "app", o.name)), pod())
		return field(2, integer(1, 3), field(2, pair(1, "app", o.name)), template) + field(3, integer(1, o.updates), integer(2, 3))
	case "ConfigMap", "Secret":
		return settings(2)
	case "Service":
		return field(2, field(1, field(1, "http"), integer(3, 80)), pair(2, "app", o.name))
	case "Lease":
		return field(2, field(1, o.name), field(4, integer(1, o.managers[0].at.Unix())))
	}
	return ""
}

func (o *object) json() string {
	var managers []string
	for _, e := range o.managers {
		subresource := ""
		if e.status {
			subresource = `"subresource":"status",`
		}
		managers = append(managers, fmt.Sprintf(`{"fieldsType":"FieldsV1","fieldsV1":%s,"manager":%q,"operation":"Update",%s"time":%q}`,
			o.fields(e), e.name, subresource, e.at.Format(time.RFC3339)))
	}
	b := fmt.Appendf(make([]byte, 0, 2000+150*o.items), `{"apiVersion":%q,"kind":%q,"metadata":{"creationTimestamp":%q,"managedFields":[%s],"name":%q,"namespace":%q,"uid":"%032x"},`,
		kinds[o.kind][0], o.kind, o.created.Format(time.RFC3339), strings.Join(managers, ","), o.name, o.namespace, o.uid)
	if o.kind == definitionKind {
		return string(b) + o.definition()
	}
	b = fmt.Appendf(b, `"spec":{"revision":"v%d"},"status":{"resources":[`, o.edits)
	for i := range o.items {
		health := "Healthy"
		if int64(i) == o.updates*7919%int64(o.items) {
			health = "Progressing"
		}
		for _, part := range []string{`{"group":"apps","health":{"status":"`, health, `"},"kind":"Deployment","name":"web-`, o.text(i),
			`","namespace":"`, o.namespace, `","status":"Synced","version":"v1"},`} {
			b = append(b, part...)
		}
	}
	return string(fmt.Appendf(b[:len(b)-1], `],"summary":%d}}`, o.updates))
}

// definition returns what follows the metadata of a custom resource definition.
func (o *object) definition() string {
	plural, group, _ := strings.Cut(o.name, ".")
	fields := make([]string, o.items)
	for i := range fields {
		const properties = `{"name":{"type":"string"},"value":{"type":"string"}}`
		description := strings.Repeat("What this field does, at some length. ", 3)
		fields[i] = fmt.Sprintf(`%q:{"description":%q,"properties":%s,"type":"object"}`, o.text(i), description, properties)
	}
	return fmt.Sprintf(`"spec":{"group":%q,"names":{"kind":%q,"plural":%q},"scope":"Namespaced",`+
		`"versions":[{"name":"v1alpha2","schema":{"openAPIV3Schema":{"properties":{%s},"type":"object"}},"served":true,"storage":true}]}}`,
		group, strings.ToUpper(plural[:1])+strings.TrimSuffix(plural[1:], "s"), plural, strings.Join(fields, ","))
}
