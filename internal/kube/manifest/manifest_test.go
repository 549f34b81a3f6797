package manifest

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// stored is an object as kube-apiserver stores it, with more or other fields.
func stored(t *testing.T, kind, metadata, fields string) object.Object {
	t.Helper()
	text := `{"apiVersion":"v1","kind":"` + kind + `","metadata":{"name":"x","namespace":"shop","uid":"u","resourceVersion":"1","generation":2,` +
		`"creationTimestamp":"2026-01-02T03:04:05Z","deletionTimestamp":"2026-01-02T03:04:05Z","deletionGracePeriodSeconds":0` + metadata + `}` + fields + `}`
	o, err := object.Decode([]byte(text), 7)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return o
}

func controlledBy(apiVersion, kind string) string {
	return `,"ownerReferences":[{"apiVersion":"` + apiVersion + `","kind":"` + kind + `","name":"o","uid":"o","controller":true}]`
}

// TestSlicesThatNothingRecreates: a controller's label does not prove that it manages a slice.
func TestSlicesThatNothingRecreates(t *testing.T) {
	const selector, controller, mirror = `"selector":{"a":"b"}`, "endpointslice-controller", "endpointslicemirroring-controller"
	ofService, ofEndpoints := controlledBy("v1", "Service"), controlledBy("v1", "Endpoints")
	for _, tt := range []struct{ name, service, manager, owner, want string }{
		{"a service with a selector", selector, controller, ofService, Controlled},
		{"a copy for a service with a selector", selector, controller, "", Controlled},
		{"a service that lost its selector", `"type":"ClusterIP"`, controller, ofService, ""},
		{"an external name", selector + `,"type":"ExternalName"`, controller, ofService, ""},
		{"a copy for an unknown service", "", controller, "", ""},
		{"a mirror of endpoints", `"type":"ClusterIP"`, mirror, ofEndpoints, Controlled},
		{"a copy of a mirror", `"type":"ClusterIP"`, mirror, "", ""},
	} {
		var m Maker
		if tt.service != "" {
			m.Make(stored(t, "Service", "", `,"spec":{`+tt.service+`}`))
		}
		labels := `,"name":"x-1","labels":{"kubernetes.io/service-name":"x","endpointslice.kubernetes.io/managed-by":"` + tt.manager + `.k8s.io"}`
		if _, left := m.Make(stored(t, "EndpointSlice", labels+tt.owner, `,"apiVersion":"discovery.k8s.io/v1"`)); left != tt.want {
			t.Errorf("%s: left out %q, want %q", tt.name, left, tt.want)
		}
	}
}

func TestSnapshotsAreTakenAgain(t *testing.T) {
	for _, tt := range []struct {
		group, kind, source string
		want                bool
	}{
		{"snapshot.storage.k8s.io", "VolumeSnapshot", "persistentVolumeClaimName", true},
		{"snapshot.storage.k8s.io", "VolumeSnapshotContent", "volumeHandle", true},
		{"groupsnapshot.storage.k8s.io", "VolumeGroupSnapshot", "selector", true},
		{"groupsnapshot.storage.k8s.io", "VolumeGroupSnapshotContent", "volumeHandles", true},
		{"snapshot.storage.k8s.io", "VolumeSnapshot", "volumeSnapshotContentName", false},
		{"test.io", "VolumeSnapshot", "persistentVolumeClaimName", false},
	} {
		var warned bool
		m := Maker{Warn: func(text string) { warned = warned || strings.Contains(text, "NEW snapshot") }}
		m.Make(stored(t, tt.kind, "", `,"apiVersion":"`+tt.group+`/v1","spec":{"source":{"`+tt.source+`":"x"}}`))
		if warned != tt.want {
			t.Errorf("%s of %s with %s: warned is %t", tt.kind, tt.group, tt.source, warned)
		}
	}
}

func TestMake(t *testing.T) {
	m := Maker{
		Retained: func(volume string) bool { return volume == "kept" },
		Lives:    func(o Owner) bool { return o.Kind == "Ship" && o.UID == "alive" },
	}
	for _, tt := range []struct{ name, kind, metadata, fields, want string }{
		{"what the API server sets", "ConfigMap", `,"managedFields":[{}],"finalizers":["orphan","mine"]`, `,"data":{"a":"b"},"status":{}`, `"finalizers":["mine"]|,"data":{"a":"b"}`},
		{"a namespace", "Namespace", "", `,"spec":{"finalizers":["kubernetes"]},"status":{"phase":"Active"}`, "|"},
		{"an owner that is not there", "Secret", controlledBy("test.io/v1", "Ship"), "", "|"},
		{"an owner that is there", "Secret", `,"ownerReferences":[{"kind":"Ship","uid":"alive"},{"kind":"Ship","uid":"dead"}]`, "", `"ownerReferences":[{"kind":"Ship","uid":"alive"}]|`},
		{"a Secret of a deployment", "Secret", controlledBy("apps/v1", "Deployment"), "", "|"},
		{"a pod of an operator", "Pod", controlledBy("test.io/v1", "ReplicaSet"), "", "|"},
		{"an old replica set", "ReplicaSet", controlledBy("apps/v1", "Deployment"), `,"spec":{"replicas":0}`, Superseded},
		{"an ephemeral claim", "PersistentVolumeClaim", `,"name":"o-tmp"` + controlledBy("v1", "Pod"), "", Controlled},
		{"another claim of a pod", "PersistentVolumeClaim", controlledBy("v1", "Pod"), "", "|"},
		{"a shared node port", "Service", `,"managedFields":[{"fieldsV1":{"f:spec":{"f:ports":{"k:{\"port\":2,\"protocol\":\"TCP\"}":{"f:nodePort":{}}}}}}]`,
			`,"spec":{"ports":[{"port":2,"protocol":"UDP","nodePort":30002},{"port":2,"protocol":"TCP","nodePort":30002}]}`,
			`|,"spec":{"ports":[{"port":2,"protocol":"UDP","nodePort":30002},{"port":2,"protocol":"TCP","nodePort":30002}]}`},
		{"a service", "Service", `,"managedFields":[{"fieldsV1":{"f:spec":{"f:ports":{"k:{\"port\":2,\"protocol\":\"TCP\"}":{"f:nodePort":{}}}}}}]`,
			`,"spec":{"clusterIP":"10.0.0.1","clusterIPs":["10.0.0.1"],"ports":[{"port":1,"protocol":"TCP","nodePort":30001},{"port":2,"protocol":"TCP","nodePort":30002}],"selector":{"a":"b"}}`,
			`|,"spec":{"ports":[{"port":1,"protocol":"TCP"},{"port":2,"protocol":"TCP","nodePort":30002}],"selector":{"a":"b"}}`},
		{"its endpoints", "Endpoints", "", "", Controlled},
		{"a service with an address of its own", "Service", `,"managedFields":[{"fieldsV1":{"f:spec":{"f:clusterIP":{}}}}]`, `,"spec":{"clusterIP":"10.0.0.1"}`, `|,"spec":{"clusterIP":"10.0.0.1"}`},
		{"default IP families", "Service", `,"managedFields":[{}]`, `,"spec":{"ipFamilies":["IPv4"],"ipFamilyPolicy":"SingleStack"}`, `|,"spec":{"ipFamilyPolicy":"SingleStack"}`},
		{"IP families without managedFields", "Service", "", `,"spec":{"ipFamilies":["IPv6"]}`, `|,"spec":{"ipFamilies":["IPv6"]}`},
		{"a headless service", "Service", "", `,"spec":{"clusterIP":"None","clusterIPs":["None"]}`, `|,"spec":{"clusterIP":"None","clusterIPs":["None"]}`},
		{"a slice of a controller", "EndpointSlice", `,"labels":{"endpointslice.kubernetes.io/managed-by":"endpointslice-controller.k8s.io"}` + controlledBy("v1", "Service"), "", Controlled},
		{"a pod", "Pod", "", `,"spec":{"nodeName":"n","volumes":[{"name":"kube-api-access-x"},{"name":"v"}],"containers":[{"name":"c","volumeMounts":[{"name":"kube-api-access-x"}]}]}`,
			`|,"spec":{"volumes":[{"name":"v"}],"containers":[{"name":"c"}]}`},
		{"a pod with its author's token volume", "Pod", `,"managedFields":[{"fieldsV1":{"f:spec":{"f:volumes":{"k:{\"name\":\"kube-api-access-x\"}":{}}}}}]`,
			`,"spec":{"volumes":[{"name":"kube-api-access-x"}]}`, `|,"spec":{"volumes":[{"name":"kube-api-access-x"}]}`},
		{"a pod of a replica set", "Pod", controlledBy("apps/v1", "ReplicaSet"), "", Controlled},
		{"a replica set of a rollout", "ReplicaSet", controlledBy("argoproj.io/v1", "Rollout"), "", Controlled},
		{"a deployment of an operator", "Deployment", `,"annotations":{"deployment.kubernetes.io/revision":"3"}` + controlledBy("test.io/v1", "Ship"), "", "|"},
		{"a pod that has ended", "Pod", "", `,"status":{"phase":"Succeeded"}`, Ended},
		{"a job that has ended", "Job", "", `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`, Ended},
		{"a job that was at work", "Job", `,"labels":{"job-name":"x","a":"b"}`, `,"spec":{"selector":{"matchLabels":{"controller-uid":"u"}},"template":{"metadata":{"labels":{"controller-uid":"u","a":"b"}}}}`,
			`"labels":{"a":"b","job-name":"x"}|,"spec":{"template":{"metadata":{"labels":{"a":"b"}}}}`},
		{"a claim whose volume has gone", "PersistentVolumeClaim", `,"annotations":{"pv.kubernetes.io/bind-completed":"yes"}`, `,"spec":{"volumeName":"gone"}`, `|,"spec":{}`},
		{"a claim whose volume was kept", "PersistentVolumeClaim", controlledBy("apps/v1", "StatefulSet"), `,"spec":{"volumeName":"kept"}`, `|,"spec":{"volumeName":"kept"}`},
		{"a token", "Secret", `,"annotations":{"kubernetes.io/service-account.name":"a","kubernetes.io/service-account.uid":"u"}`, `,"type":"kubernetes.io/service-account-token","data":{"token":"x"}`,
			`"annotations":{"kubernetes.io/service-account.name":"a"}|,"type":"kubernetes.io/service-account-token"`},
		{"an immutable token", "Secret", "", `,"type":"kubernetes.io/service-account-token","immutable":true,"data":{"token":"x"}`, `|,"type":"kubernetes.io/service-account-token"`},
		{"another immutable Secret", "Secret", "", `,"immutable":true`, `|,"immutable":true`},
		{"a workload of a job", "Workload", controlledBy("batch/v1", "Job"), `,"apiVersion":"scheduling.k8s.io/v1beta1"`, Controlled},
		{"a pod group of a job", "PodGroup", controlledBy("batch/v1", "Job"), `,"apiVersion":"scheduling.k8s.io/v1beta1"`, Controlled},
		{"a workload of a deployment", "Workload", controlledBy("apps/v1", "Deployment"), `,"apiVersion":"scheduling.k8s.io/v1beta1"`, Controlled},
		{"a pod group of a replica set", "PodGroup", controlledBy("apps/v1", "ReplicaSet"), `,"apiVersion":"scheduling.k8s.io/v1beta1"`, Controlled},
		{"a generated claim of a pod group", "ResourceClaim", controlledBy("scheduling.k8s.io/v1beta1", "PodGroup") + `,"annotations":{"resource.kubernetes.io/pod-claim-name":"gpu"}`,
			`,"apiVersion":"resource.k8s.io/v1"`, Controlled},
		{"a claim for extended resources", "ResourceClaim", controlledBy("v1", "Pod") + `,"annotations":{"resource.kubernetes.io/extended-resource-claim":"true"}`,
			`,"apiVersion":"resource.k8s.io/v1"`, Controlled},
		{"a default account", "ServiceAccount", `,"name":"default"`, "", Controlled},
		{"the certificate of the cluster", "ConfigMap", `,"name":"kube-root-ca.crt"`, "", Controlled},
		{"a certificate request", "CertificateSigningRequest", "", `,"apiVersion":"certificates.k8s.io/v1"`, Requested},
		{"a replica set's revision", "ReplicaSet", `,"annotations":{"deployment.kubernetes.io/revision":"3"}`, "", `"annotations":{"deployment.kubernetes.io/revision":"3"}|`},
		{"an event", "Event", "", "", Momentary},
	} {
		o := stored(t, tt.kind, tt.metadata, tt.fields)
		before, _ := json.Marshal(o.Fields)
		made, left := m.Make(o)
		if after, _ := json.Marshal(o.Fields); string(after) != string(before) {
			t.Errorf("%s: the object itself was changed", tt.name)
		}
		metadata, fields, ok := strings.Cut(tt.want, "|")
		if !ok {
			if left != tt.want {
				t.Errorf("%s: left out %q, want %q", tt.name, left, tt.want)
			}
			continue
		}
		if metadata != "" {
			metadata = "," + metadata
		}
		var want map[string]any
		if err := json.Unmarshal([]byte(`{"apiVersion":"v1","kind":"`+tt.kind+`","metadata":{"name":"x","namespace":"shop"`+metadata+`}`+fields+`}`), &want); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		var got map[string]any
		text, _ := json.Marshal(made.Fields)
		if _ = json.Unmarshal(text, &got); left != "" || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: left out %q, or it became\n%s", tt.name, left, text)
		}
	}
}

func TestCompare(t *testing.T) {
	var all []object.Resource
	for _, name := range []string{"ingresses", "pods", "ships", "validatingwebhookconfigurations", "services", "deployments", "namespaces", "secrets", "serviceaccounts"} {
		all = append(all, object.Resource{Name: name})
	}
	slices.SortStableFunc(all, Compare)
	var names []string
	for _, r := range all {
		names = append(names, r.Name)
	}
	if got := strings.Join(names, " "); got != "namespaces serviceaccounts secrets services deployments pods ingresses ships validatingwebhookconfigurations" {
		t.Errorf("the order is %s", got)
	}
	for _, name := range applyOrder { // each is a resource
		if _, ok := object.FindResource(name); !ok && name != "" {
			t.Errorf("there is no %s", name)
		}
	}
}

func TestHeld(t *testing.T) {
	const partition = `"spec":{"updateStrategy":{"rollingUpdate":{"partition":2}}},`
	for _, tt := range []struct {
		kind, fields string
		held         bool
	}{
		{"Deployment", `"spec":{"paused":true}`, true},
		{"Deployment", `"status":{"replicas":3,"updatedReplicas":1}`, true},
		{"Deployment", `"status":{"replicas":3,"updatedReplicas":3}`, false},
		{"StatefulSet", `"status":{"replicas":2}`, true},
		{"StatefulSet", partition + `"status":{"observedGeneration":2,"currentRevision":"a","updateRevision":"b"}`, true},
		{"StatefulSet", partition + `"status":{"observedGeneration":2,"currentRevision":"a","updateRevision":"a"}`, false},
		{"DaemonSet", `"status":{"currentNumberScheduled":2,"updatedNumberScheduled":1}`, true},
		{"DaemonSet", `"spec":{"updateStrategy":{"type":"OnDelete"}},"status":{"observedGeneration":1}`, true},
		{"DaemonSet", `"spec":{"updateStrategy":{"type":"OnDelete"}},"status":{"observedGeneration":2}`, false},
	} {
		o, warned := stored(t, tt.kind, "", `,"apiVersion":"apps/v1",`+tt.fields), false
		m := Maker{Warn: func(string) { warned = true }}
		if m.Make(o); Held(o) != tt.held || warned != tt.held {
			t.Errorf("%s %s: held %t, warned %t", tt.kind, tt.fields, Held(o), warned)
		}
	}
}

func TestAppliedValuesStay(t *testing.T) {
	const applied = `,"annotations":{"kubectl.kubernetes.io/last-applied-configuration":` +
		`"{\"spec\":{\"clusterIP\":\"10.0.0.1\",\"ports\":[{\"port\":1,\"nodePort\":30001},{\"port\":2}]}}"}`
	var warning string
	m := Maker{Warn: func(text string) { warning = text }}
	made, _ := m.Make(stored(t, "Service", applied, `,"spec":{"clusterIP":"10.0.0.1","ports":[{"port":1,"nodePort":30001},{"port":2,"nodePort":30002}]}`))
	spec, _ := json.Marshal(made.Fields["spec"])
	if string(spec) != `{"clusterIP":"10.0.0.1","ports":[{"nodePort":30001,"port":1},{"port":2}]}` || !strings.HasPrefix(warning, "had nodePort 30002;") {
		t.Errorf("got %s and the warning %q", spec, warning)
	}
	m.Make(stored(t, "Service", "", `,"spec":{"allocateLoadBalancerNodePorts":false,"ports":[{"port":1,"nodePort":30001}]}`))
	if !strings.HasPrefix(warning, "had nodePort 30001, and gets no new one") {
		t.Errorf("without allocation, the warning is %q", warning)
	}
}

func TestNodeOfUntrackedPod(t *testing.T) {
	for metadata, want := range map[string]bool{"": true, `,"managedFields":[{}]`: false} {
		warned := false
		m := Maker{Warn: func(text string) { warned = strings.HasSuffix(text, "the node n1") }}
		if m.Make(stored(t, "Pod", metadata, `,"spec":{"nodeName":"n1"}`)); warned != want {
			t.Errorf("with the metadata %q, warned is %t", metadata, warned)
		}
	}
}

func TestBytesThatAreNotUTF8(t *testing.T) {
	o := stored(t, "ConfigMap", "", "")
	o.Fields["data"] = map[string]any{"latin": "\xfc", "text": "ü"}
	o.Fields["metadata"].(map[string]any)["annotations"] = map[string]any{"note": "\xfc"}
	var warnings []string
	made, _ := (&Maker{Warn: func(text string) { warnings = append(warnings, text) }}).Make(o)
	got, want := []any{made.Fields["data"], made.Fields["binaryData"]}, []any{map[string]any{"text": "ü"}, map[string]any{"latin": "/A=="}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("data and binaryData are %q, want %q", got, want)
	}
	if len(warnings) != 2 || !strings.Contains(warnings[0], "in latin") || !strings.HasSuffix(warnings[1], ": metadata.annotations.note") {
		t.Errorf("the warnings are %q", warnings)
	}
}

// TestDeletionPolicyStays: on an object that is not being deleted, these finalizers are its author's.
func TestDeletionPolicyStays(t *testing.T) {
	for _, finalizer := range []string{"orphan", "foregroundDeletion"} {
		o := stored(t, "ConfigMap", `,"finalizers":["`+finalizer+`"]`, "")
		delete(nested.Map(o.Fields, "metadata"), "deletionTimestamp")
		made, _ := new(Maker).Make(o)
		if got := nested.List(made.Fields, "metadata", "finalizers"); !slices.Equal(got, []any{finalizer}) {
			t.Errorf("the finalizers are %v, want %s", got, finalizer)
		}
	}
}

func TestIngressAddress(t *testing.T) {
	var got string
	m := Maker{Warn: func(text string) { got += text }}
	m.Make(stored(t, "Ingress", "", `,"apiVersion":"networking.k8s.io/v1","status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.1"}]}}`))
	if !strings.Contains(got, "had the load balancer address 192.0.2.1") {
		t.Errorf("the warning is %q", got)
	}
}

func TestLoadBalancerAddress(t *testing.T) {
	for _, tt := range []struct {
		requested string
		exists    bool
		want      string
	}{
		{"", false, "had the load balancer address 192.0.2.1, lb.example.com, and may get another one"},
		{"192.0.2.1", false, "had the load balancer address lb.example.com, and may get another one"},
		{"", true, ""},
	} {
		var got string
		m := Maker{Warn: func(text string) { got += text }, Exists: func(object.Object) bool { return tt.exists }}
		m.Make(stored(t, "Service", "", `,"spec":{"type":"LoadBalancer","loadBalancerIP":"`+tt.requested+`"},`+
			`"status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.1"},{"hostname":"lb.example.com"}]}}`))
		if got != tt.want {
			t.Errorf("%+v: the warning is %q", tt, got)
		}
	}
}
