package apiserver

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

const rotatedKey = "key-2026-03-04T05:06:07Z"

// Secrets have no identity provider, and the older kind is what Talos writes.
const strictEncryption = `apiVersion: v1
kind: EncryptionConfig
resources:
- resources: [secrets]
  providers: [{aesgcm: {keys: [{name: "` + rotatedKey + `", secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]
`

// sameName continues strictEncryption with two keys of one name.
const sameName = `- resources: [configmaps]
  providers:
  - aescbc: {keys: [{name: key1, secret: ZmVkY2JhOTg3NjU0MzIxMA==}, {name: key1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}
  - identity: {}
`

// verdicts compares keelson check --objects with a kube-apiserver that lists from its backend.
type verdicts struct {
	*cluster
	config string
}

// TestCheckObjects: check --objects fails exactly when kube-apiserver cannot list a resource.
func TestCheckObjects(t *testing.T) {
	tier.Full(t)
	if release(t).Minor() < 32 {
		t.Skip("it needs CBOR, which Kubernetes 1.32 added")
	}
	t.Parallel()
	config := filepath.Join(harness.TempDir(t), "encryption.yaml")
	testaid.Must(t, os.WriteFile(config, []byte(strictEncryption), 0o600))
	v := verdicts{startCluster(t, harness.Backends(t)[0], "--encryption-provider-config="+config, "--watch-cache=false",
		"--feature-gates=CBORServingAndStorage=true"), config}
	v.kubectl(t, crd, "create", "-f", "-")
	harness.Eventually(t, "a custom resource can be created", func() bool {
		_, err := v.tryKubectl(ship("argo", 1), "create", "-f", "-")
		return err == nil
	})
	v.kubectl(t, "", "create", "secret", "generic", "s", "--from-literal=a=b")
	if stored := v.etcdctl(t, "", "get", "--print-value-only", "/registry/test.keelson.io/ships/default/argo"); !strings.HasPrefix(stored, "\xd9\xd9\xf7") {
		t.Errorf("the custom resource is not stored as CBOR: %q", stored)
	}
	if got, want := v.mustShell(t, "keelson get ships/argo -o yaml"), v.mustShell(t, "kubectl get ships/argo -o yaml"); got != want {
		t.Errorf("keelson\n%s\nkubectl\n%s", got, want)
	}
	v.compare(t, "/api/v1/secrets", true)
	v.compareValues(t)
	t.Run("advice for a dropped version", v.followVersionAdvice)
	t.Run("advice for a missing key", v.followKeyAdvice)
	t.Run("advice for two keys of one name", v.followSameNameAdvice)
	t.Run("advice for a name that differs from the key", v.followNameAdvice)
}

// followKeyAdvice follows docs/objects.md#a-missing-key.
func (v verdicts) followKeyAdvice(t *testing.T) {
	const key, secret = "secrets/default/x", `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"x","namespace":"default"}}`
	v.etcdctl(t, seal(t, "old", "0123456789abcdef", key, secret), "put", "/registry/"+key)
	v.compare(t, "/api/v1/secrets", false)
	restored := strings.Replace(strictEncryption, "}]}}]", "}, {name: old, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]", 1)
	testaid.Must(t, os.WriteFile(v.config, []byte(restored+sameName), 0o600)) // one restart serves followSameNameAdvice too
	v.mustShell(t, "keelson check --objects --encryption-provider-config="+v.config)
	v.restartAPI(t)
	v.compare(t, "/api/v1/secrets", true)
}

// followSameNameAdvice repairs a value of the second key that kube-apiserver decrypts with the first.
func (v verdicts) followSameNameAdvice(t *testing.T) {
	const key, list = "/registry/configmaps/shop/app", "/api/v1/namespaces/shop/configmaps"
	const value = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"app","namespace":"shop","uid":"1"},"data":{"a":"b"}}`
	v.namespace(t, "shop")
	v.etcdctl(t, sealWithSecondKey(t, value, false), "put", key)
	v.compare(t, list, true)
	v.etcdctl(t, sealWithSecondKey(t, value, true), "put", key)
	v.finds(t, "encryption: "+key, "an earlier key of the same name")
	if out, err := v.tryKubectl("", "get", "cm/app", "-n", "shop"); err == nil {
		t.Errorf("kube-apiserver reads the value: %s", out)
	}
	v.mustShell(t, v.storeAgain(t, key))
	v.kubectl(t, "", "label", "cm/app", "-n", "shop", "repaired=yes")
	contains(t, v.etcdctl(t, "", "get", key), "k8s:enc:aescbc:v1:key1:")
	contains(t, v.kubectl(t, "", "get", "cm", "-n", "shop", "-o", "jsonpath={.items[*].data}"), `{"a":"b"}`)
	v.compare(t, list, true)
}

// followNameAdvice corrects the name of an object that has replaced another one in the watch cache.
func (v verdicts) followNameAdvice(t *testing.T) {
	const key = "/registry/configmaps/shop/app"
	cached := func(want string) {
		t.Helper()
		harness.Eventually(t, "the watch cache has "+want, func() bool {
			list, err := v.client.CoreV1().ConfigMaps("shop").List(t.Context(), metav1.ListOptions{ResourceVersion: "0"})
			got := make(map[string]string)
			for _, item := range list.Items {
				got[item.Name] = item.Data["a"]
			}
			return err == nil && fmt.Sprint(got) == want
		})
	}
	v.restartAPI(t, "--watch-cache=true")
	v.kubectl(t, "", "create", "cm", "other", "-n", "shop", "--from-literal=a=theirs")
	v.etcdctl(t, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"shop","uid":"1"},"data":{"a":"mine"}}`, "put", key)
	v.finds(t, "object: "+key, "does not match its key")
	v.mustShell(t, strings.Replace(v.storeAgain(t, key), "&&", `&& sed -i.bak 's/"other"/"app"/' sound.json &&`, 1))
	cached("map[app:mine other:mine]") // the repair alone is not enough
	v.restartAPI(t)
	cached("map[app:mine other:theirs]")
	v.kubectl(t, "", "label", "cm", "app", "other", "-n", "shop", "restarted=yes")
	v.compare(t, "/api/v1/configmaps", true)
}

func (v verdicts) restartAPI(t *testing.T, flags ...string) {
	t.Helper()
	testaid.Must(t, v.api.Stop())
	v.flags = append(v.flags, flags...)
	v.startAPI()
}

// finds expects keelson check --objects to print a finding.
func (v verdicts) finds(t *testing.T, finding ...string) {
	t.Helper()
	contains(t, v.mustShell(t, "! keelson check --objects --encryption-provider-config="+v.config), finding...)
}

// storeAgain returns the manual's command that prints and stores an object, for the current revision of its key.
func (v verdicts) storeAgain(t *testing.T, key string) string {
	t.Helper()
	commands := damageCommands(t)
	revision := regexp.MustCompile(`"mod_revision":(\d+)`).FindStringSubmatch(v.etcdctl(t, "", "get", key, "-w", "json"))[1]
	return strings.Replace(commands[len(commands)-1], "48230", revision+" --encryption-provider-config="+v.config, 1)
}

func (v verdicts) compareValues(t *testing.T) {
	const (
		metadata  = `"metadata":{"name":"x","namespace":"default"}`
		configMap = `{"apiVersion":"v1","kind":"ConfigMap",` + metadata
		secret    = `{"apiVersion":"v1","kind":"Secret",` + metadata + `}`
		right     = "0123456789abcdef"
		named     = "\x0a\x0c\x0a\x01x\x1a\x07default"
	)
	lists := map[string]string{
		"configmaps": "/api/v1/configmaps", "secrets": "/api/v1/secrets", "cronjobs": "/apis/batch/v1/cronjobs",
		"test.keelson.io": "/apis/test.keelson.io/v1/ships", "resourcequotas": "/api/v1/resourcequotas",
		"daemonsets": "/apis/apps/v1/daemonsets", "deployments": "/apis/apps/v1/deployments",
	}
	for _, test := range []struct {
		name, key, value string
		sound            bool
	}{
		{"JSON", "configmaps/default/x", configMap + "}", true},
		{"YAML", "configmaps/default/app", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: app, namespace: default}\n", true},
		{"another key layout", "configmaps/root/default/x", configMap + "}", true},
		{"stored by 1.24", "configmaps/default/x", protobufValue(t, "v1", "ConfigMap", "\x0a\x0e\x0a\x01x\x1a\x07default\x7a\x00"), true},
		{"a version that is not served", "cronjobs/default/x", protobufValue(t, "batch/v1beta1", "CronJob", named), true},
		{"a dropped version", "cronjobs/default/x", protobufValue(t, "batch/v2alpha1", "CronJob", named), false},
		{"text", "configmaps/default/x", "damaged", false},
		{"text in another layout", "configmaps/root/default/x", "damaged", false},
		{"truncated", "configmaps/default/x", configMap, false},
		{"a wrong type", "configmaps/default/x", configMap + `,"data":{"a":1}}`, false},
		{"a wrong kind", "configmaps/default/x", secret, false},
		{"a custom resource as protobuf", "test.keelson.io/ships/default/x", protobufValue(t, "test.keelson.io/v1", "Ship", named), false},
		{"a number as the key of a map", "configmaps/default/x", protobufValue(t, "v1", "ConfigMap", named+"\x12\x02\x08\x05"), false},
		{"wrong tags in a sound map", "configmaps/default/x", protobufValue(t, "v1", "ConfigMap", named+"\x12\x06\x08\x01a\x10\x01b"), true},
		{"a number as a map", "configmaps/default/x", protobufValue(t, "v1", "ConfigMap", named+"\x10\x05"), false},
		{"an unknown protobuf group", "configmaps/default/x", protobufValue(t, "v1", "ConfigMap", named+"\x7b\x7c"), true},
		{"an empty quantity", "resourcequotas/default/x", protobufValue(t, "v1", "ResourceQuota", named+"\x12\x09\x0a\x07\x0a\x01a\x12\x02\x0a\x00"), false},
		{"a padded quantity", "resourcequotas/default/x", protobufValue(t, "v1", "ResourceQuota", named+"\x12\x0b\x0a\x09\x0a\x01a\x12\x04\x0a\x021 "), false},
		{"text as a generation", "daemonsets/default/x",
			`{"apiVersion":"apps/v1","kind":"DaemonSet","metadata":{"name":"x","annotations":{"deprecated.daemonset.template.generation":"q"}}}`, false},
		{"text as a rollback revision", "deployments/default/x",
			`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"x","annotations":{"deprecated.deployment.rollback.to":"q"}}}`, false},
		{"a damaged custom resource", "test.keelson.io/ships/default/x", "\xd9\xd9\xf7\xa3", false},
		{"encrypted", "secrets/default/x", seal(t, rotatedKey, right, "secrets/default/x", secret), true},
		{"a replaced key", "secrets/default/x", seal(t, rotatedKey, "fedcba9876543210", "secrets/default/x", secret), false},
		{"a removed key", "secrets/default/x", seal(t, "old", right, "secrets/default/x", secret), false},
		{"a removed KMS", "secrets/default/x", "k8s:enc:kms:v2:vault:x", false},
		{"no identity provider", "secrets/default/x", secret, false},
		{"the key of another resource", "configmaps/default/x", seal(t, rotatedKey, right, "configmaps/default/x", configMap+"}"), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			resource, _, _ := strings.Cut(test.key, "/")
			v.etcdctl(t, test.value, "put", "/registry/"+test.key)
			v.compare(t, lists[resource], test.sound)
			v.etcdctl(t, "", "del", "/registry/"+test.key)
		})
	}
}

// followVersionAdvice follows docs/objects.md#a-dropped-version.
func (v verdicts) followVersionAdvice(t *testing.T) {
	const ships, cronJobs = "/apis/test.keelson.io/v1/ships", "/apis/batch/v1/cronjobs"
	const applied = `{"apiVersion":"test.keelson.io/v1","kind":"Ship","metadata":{"name":"old","namespace":"default"}}`
	v.etcdctl(t, fmt.Sprintf(`{"apiVersion":"test.keelson.io/v1beta1","kind":"Ship","metadata":{"name":"old","namespace":"default","uid":"1",
		"labels":{"setby":"operator"},"annotations":{"kubectl.kubernetes.io/last-applied-configuration":%q}}}`, applied),
		"put", "/registry/test.keelson.io/ships/default/old")
	v.compare(t, ships, false)
	v.kubectl(t, "", "patch", "crd", "ships.test.keelson.io", "--type=json", "-p", `[{"op":"add","path":"/spec/versions/-","value":
		{"name":"v1beta1","served":false,"storage":false,"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}}]`)
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "objects.md"))
	testaid.Must(t, err)
	rewrite := string(regexp.MustCompile("kubectl get ships -A[^`]*").Find(page))
	harness.Eventually(t, "the objects are rewritten", func() bool {
		_, err := v.shell(t, rewrite)
		return err == nil
	})
	v.mustShell(t, "keelson get ships/old | grep -x 'apiVersion: test.keelson.io/v1'")
	v.kubectl(t, applied, "apply", "-f", "-") // still works, and removes nothing
	contains(t, v.kubectl(t, "", "get", "ships/old", "-o", "jsonpath={.metadata.labels}"), "operator")

	v.etcdctl(t, protobufValue(t, "batch/v2alpha1", "CronJob", "\x0a\x0c\x0a\x01x\x1a\x07default"), "put", "/registry/cronjobs/default/x")
	v.mustShell(t, "keelson get cronjob/x -o json --show-managed-fields | sed s,batch/v2alpha1,batch/v1, >x.json && etcdctl put /registry/cronjobs/default/x <x.json")
	v.compare(t, cronJobs, true)
}

func (v verdicts) compare(t *testing.T, list string, sound bool) {
	t.Helper()
	if err := v.client.RESTClient().Get().AbsPath(list).Do(t.Context()).Error(); (err == nil) != sound {
		t.Errorf("kube-apiserver lists %s: %v", list, err)
	}
	cmd := exec.Command(harness.KeelsonBinary(t), "check", "--objects", "--from="+v.backend.Endpoint, "--encryption-provider-config="+v.config)
	out, err := cmd.CombinedOutput()
	if exit, failed := errors.AsType[*exec.ExitError](err); sound && err != nil || !sound && (!failed || exit.ExitCode() != 1) {
		t.Errorf("keelson check --objects: %v\n%s", err, out)
	}
}

func (v verdicts) etcdctl(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	cmd := exec.Command(harness.Tool(t, "etcdctl"), append([]string{"--endpoints=" + v.backend.Endpoint, "--command-timeout=60s", "--dial-timeout=60s"}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	testaid.Must(t, err)
	return string(out)
}

func protobufValue(t *testing.T, apiVersion, kind, fields string) string {
	t.Helper()
	data, err := (&runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: kind}, Raw: []byte(fields)}).Marshal()
	testaid.Must(t, err)
	return "k8s\x00" + string(data)
}

// seal encrypts a value as the provider aesgcm does.
func seal(t *testing.T, name, secret, key, value string) string {
	t.Helper()
	block, err := aes.NewCipher([]byte(secret))
	testaid.Must(t, err)
	aead, err := cipher.NewGCM(block)
	testaid.Must(t, err)
	nonce := make([]byte, aead.NonceSize())
	return "k8s:enc:aesgcm:v1:" + name + ":" + string(aead.Seal(bytes.Clone(nonce), nonce, []byte(value), []byte("/registry/"+key)))
}

// sealWithSecondKey encrypts a value with the second key of sameName. If misread is set, the first key yields valid padding too.
func sealWithSecondKey(t *testing.T, value string, misread bool) string {
	t.Helper()
	first, err := aes.NewCipher([]byte("fedcba9876543210"))
	testaid.Must(t, err)
	second, err := aes.NewCipher([]byte("0123456789abcdef"))
	testaid.Must(t, err)
	padding := aes.BlockSize - len(value)%aes.BlockSize
	plain := append([]byte(value), bytes.Repeat([]byte{byte(padding)}, padding)...)
	iv, sealed, noise := make([]byte, aes.BlockSize), make([]byte, len(plain)), make([]byte, len(plain))
	for i := range uint16(10000) {
		binary.BigEndian.PutUint16(iv, i)
		cipher.NewCBCEncrypter(second, iv).CryptBlocks(sealed, plain)
		cipher.NewCBCDecrypter(first, iv).CryptBlocks(noise, sealed)
		if (noise[len(noise)-1] == 1) == misread {
			return "k8s:enc:aescbc:v1:key1:" + string(iv) + string(sealed)
		}
	}
	t.Fatal("no initialization vector fits")
	return ""
}
