package main

import (
	"bytes"
	"cmp"
	"math/rand"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/apitesting/fuzzer"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metafuzzer "k8s.io/apimachinery/pkg/apis/meta/fuzzer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	runtimeserializer "k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/cli-runtime/pkg/printers"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/randfill"

	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestLikeKubectl compares keelson with the serializers of kube-apiserver and
// the printers of kubectl, over objects of every kind: full ones, empty ones,
// and those in between.
func TestLikeKubectl(t *testing.T) {
	tier.Full(t)
	for _, gvk := range storedKinds() {
		t.Run(gvk.GroupVersion().String()+" "+gvk.Kind, func(t *testing.T) {
			for seed, nilChance := range []float64{0, 0.2, 0.4, 0.5, 0.6, 0.7, 0.8, 1} {
				stored := fill(t, gvk, int64(seed), nilChance)
				wantYAML, wantJSON := kubectl(t, stored)
				o, err := object.Decode(stored, 42)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				gotYAML, err := o.YAML()
				if err != nil {
					t.Fatal(err)
				}
				gotJSON, err := o.JSON()
				if err != nil {
					t.Fatal(err)
				}
				if len(o.Unknown) > 0 || !bytes.Equal(gotYAML, wantYAML) || !bytes.Equal(gotJSON, wantJSON) {
					t.Fatalf("seed %d, unknown %q: %s", seed, o.Unknown, firstDifference(string(gotJSON), string(wantJSON)))
				}
			}
		})
	}
}

func storedKinds() []schema.GroupVersionKind {
	var kinds []schema.GroupVersionKind
	for gvk, typ := range scheme.Scheme.AllKnownTypes() {
		if _, ok := typ.FieldByName("ObjectMeta"); ok {
			kinds = append(kinds, gvk)
		}
	}
	slices.SortFunc(kinds, func(a, b schema.GroupVersionKind) int { return strings.Compare(a.String(), b.String()) })
	return kinds
}

// fill returns an object as kube-apiserver stores it.
func fill(t *testing.T, gvk schema.GroupVersionKind, seed int64, nilChance float64) []byte {
	t.Helper()
	o, err := scheme.Scheme.New(gvk)
	if err != nil {
		t.Fatal(err)
	}
	funcs := fuzzer.MergeFuzzerFuncs(metafuzzer.Funcs, func(runtimeserializer.CodecFactory) []any {
		return []any{
			func(q *resource.Quantity, c randfill.Continue) {
				*q = *resource.NewQuantity(c.Int63n(1000)<<c.Intn(30), []resource.Format{resource.BinarySI, resource.DecimalSI, resource.DecimalExponent}[c.Intn(3)])
			},
			func(r *runtime.RawExtension, c randfill.Continue) {
				r.Raw = [][]byte{nil, []byte(`{"apiVersion":"v1","data":[1,2.50,null,"<",1e21,1e20,1e19,-1e19,1e-7,-0.0,123456789012],"kind":"X"}`)}[c.Intn(2)]
			},
			func(f *metav1.FieldsV1, c randfill.Continue) {
				f.SetRawBytes([]byte(`{"f:metadata":{"f:labels":{".":{}}}}`))
			},
		}
	})
	fuzzer.FuzzerFor(funcs, rand.NewSource(seed), scheme.Codecs).NilChance(nilChance).NumElements(1, 1+int(2*nilChance)).Fill(o)
	o.GetObjectKind().SetGroupVersionKind(gvk)
	var buf bytes.Buffer
	if err := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(o, &buf); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// printedIn are the versions of kinds that 1.36 stores in another one.
var printedIn = map[string]string{
	"admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicy":        "admissionregistration.k8s.io/v1",
	"admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicyBinding": "admissionregistration.k8s.io/v1",
	"resource.k8s.io/v1alpha3 DeviceTaintRule":                            "resource.k8s.io/v1beta2",
}

// kubectl does what kube-apiserver does with a stored value, and kubectl with
// the answer.
func kubectl(t *testing.T, stored []byte) (yaml, js []byte) {
	t.Helper()
	o, gvk, err := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Decode(stored, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if version := printedIn[gvk.GroupVersion().String()+" "+gvk.Kind]; version != "" {
		o.GetObjectKind().SetGroupVersionKind(schema.FromAPIVersionAndKind(version, gvk.Kind))
	}
	switch o := o.(type) { // what kube-apiserver does in packages that the libraries do not have
	case *corev1.PersistentVolumeClaim:
		o.Status.Phase = cmp.Or(o.Status.Phase, corev1.ClaimPending)
	case *appsv1.StatefulSet:
		for i := range o.Spec.VolumeClaimTemplates {
			claim := &o.Spec.VolumeClaimTemplates[i]
			claim.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("PersistentVolumeClaim"))
			claim.Status.Phase = cmp.Or(claim.Status.Phase, corev1.ClaimPending)
		}
	}
	accessor, err := meta.Accessor(o)
	if err != nil {
		t.Fatal(err)
	}
	accessor.SetResourceVersion("42")
	var answer bytes.Buffer
	if err := json.NewSerializerWithOptions(json.DefaultMetaFactory, scheme.Scheme, scheme.Scheme, json.SerializerOptions{}).Encode(o, &answer); err != nil {
		t.Fatal(err)
	}
	received, err := runtime.Decode(unstructured.UnstructuredJSONScheme, answer.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	for printer, out := range map[printers.ResourcePrinter]*[]byte{&printers.YAMLPrinter{}: &yaml, &printers.JSONPrinter{}: &js} {
		var buf bytes.Buffer
		if err := (&printers.OmitManagedFieldsPrinter{Delegate: printer}).PrintObj(received, &buf); err != nil {
			t.Fatal(err)
		}
		*out = buf.Bytes()
	}
	return yaml, js
}

func firstDifference(got, want string) string {
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			return "after\n" + strings.Join(wantLines[max(0, i-5):i], "\n") + "\ngot  " + gotLines[i] + "\nwant " + wantLines[i]
		}
	}
	return "one ends before the other, or only the YAML differs"
}
