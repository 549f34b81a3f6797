package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteDependentsOfWorkloads(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	owned := func(uid string, owners ...string) string {
		return `"uid":"` + uid + `","ownerReferences":[{"uid":"` + strings.Join(owners, `"},{"uid":"`) + `"}],`
	}
	objects := [][4]string{
		{"deployments/shop/web", "apps/v1", "Deployment", `"uid":"web",`},
		{"pods/shop/driver", "v1", "Pod", `"uid":"driver",`},
		{"ingress/shop/door", "networking.k8s.io/v1", "Ingress", owned("door", "web")},
		{"test.io/ships/shop/argo", "test.io/v1", "Ship", owned("argo", "web")},
		{"secrets/shop/shared", "v1", "Secret", owned("shared", "other", "web")},
		{"configmaps/shop/settings", "v1", "ConfigMap", owned("settings", "driver")},
	}
	for _, o := range objects {
		s.Object("/registry/"+o[0], o[1], o[2], o[3], "")
	}
	for _, o := range objects {
		s.Remove("/registry/" + o[0])
	}
	s.Undeletes("deploy/web -n shop", "shared web door argo", clitest.ExitOK)
	s.Undeletes("pod/driver -n shop", "settings driver", clitest.ExitOK)
}

// TestUndeleteClaimsOfPod: Kubernetes recreates only the claims of ephemeral volumes.
func TestUndeleteClaimsOfPod(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const pod, claim = "/registry/pods/shop/driver", "/registry/persistentvolumeclaims/shop/driver-"
	s.Object(pod, "v1", "Pod", `"uid":"driver",`,
		`,"spec":{"volumes":[{"name":"tmp","ephemeral":{}},{"name":"data","persistentVolumeClaim":{"claimName":"driver-data"}}]}`)
	s.Remove(pod)
	for _, name := range []string{"tmp", "data"} {
		s.Object(claim+name, "v1", "PersistentVolumeClaim",
			`"uid":"`+name+`","ownerReferences":[{"apiVersion":"v1","kind":"Pod","name":"driver","uid":"driver","controller":true}],`, "")
		s.Remove(claim + name)
	}
	s.Undeletes("pod/driver -n shop", "driver-data driver", clitest.ExitOK, "(recreated by controllers)\n  persistentvolumeclaim/driver-tmp")
	s.Undeletes("pvc/driver-data -n shop", "driver-data", clitest.ExitOK)
}

// TestUndeleteTerminatingClaim follows the advice to run the command again.
func TestUndeleteTerminatingClaim(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const claim = "/registry/persistentvolumeclaims/shop/data"
	s.Object(claim, "v1", "PersistentVolumeClaim", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.Undeletes(claim, "", clitest.ExitFailed, "is still being deleted", "reclaim policy to Retain")
	s.Remove(claim)
	s.Undeletes(claim, "data", clitest.ExitOK)
}

// TestUndeleteClaimBeforeLimitRange: a claim may be older than the limit that would refuse it.
func TestUndeleteClaimBeforeLimitRange(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, o := range [][3]string{
		{"limitranges/shop/limits", "v1", "LimitRange"},
		{"persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim"},
		{"deployments/shop/web", "apps/v1", "Deployment"},
	} {
		s.Object("/registry/"+o[0], o[1], o[2], "", "")
		s.Remove("/registry/" + o[0])
	}
	s.Undeletes("deploy/web limits/limits pvc/data -n shop", "data limits web", clitest.ExitOK)
}

func TestUndeleteWarnsOfEffects(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, o := range [][5]string{
		{"secrets/shop/x", "v1", "Secret", `,"type":"kubernetes.io/service-account-token"`, "a revoked token becomes valid again; otherwise its clients need the new token"},
		{"jobs/shop/x", "batch/v1", "Job", `,"status":{"succeeded":2}`, "repeats the work of 2 succeeded pods"},
		{"minions/x", "v1", "Node", `,"spec":{"podCIDR":"10.244.1.0/24"}`, "keeps the pod CIDR 10.244.1.0/24"},
		{"volumeattachments/x", "storage.k8s.io/v1", "VolumeAttachment", `,"spec":{"nodeName":"n1"}`, "attaches its volume to the node n1 again"},
	} {
		s.Object("/registry/"+o[0], o[1], o[2], "", o[3])
		s.Remove("/registry/" + o[0])
		s.Undeletes("/registry/"+o[0], "x", clitest.ExitOK, o[4])
	}
}

// TestCheckFindsWhatBreaksLists: each value makes kube-apiserver fail to list its resource.
func TestCheckFindsWhatBreaksLists(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		strings.Replace(definition, `"group"`, `"versions":[{"name":"v1"}],"group"`, 1))
	const service = "k8s\x00\x0a\x0d\x0a\x02v1\x12\x07Service"
	s.Set("/registry/test.io/ships/shop/a/b", "junk")
	s.Set("/registry/services/specs/shop/port", service+"\x12\x08\x12\x06\x0a\x04\x22\x02\x08\x02") // a targetPort of type 2
	s.Set("/registry/services/specs/shop/envelope", service+"\x18\x01")                             // a number as contentEncoding
	clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+s.Endpoint, "ships/shop/a/b: it cannot", "shop/port: it cannot", "shop/envelope: it cannot")
}
