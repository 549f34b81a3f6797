package apiserver

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

type fields = map[string]any

var (
	gitRepositories     = schema.GroupVersionResource{Group: "source.toolkit.fluxcd.io", Version: "v1", Resource: "gitrepositories"}
	helmCharts          = gitRepositories.GroupVersion().WithResource("helmcharts")
	certificates        = schema.GroupVersionResource{Group: "cert-manager.io", Version: "v1", Resource: "certificates"}
	certificateRequests = certificates.GroupVersion().WithResource("certificaterequests")
	ingresses           = schema.GroupVersionResource{Group: "networking.k8s.io", Version: "v1", Resource: "ingresses"}
	coreSecrets         = schema.GroupVersionResource{Version: "v1", Resource: "secrets"}
)

// reconcile calls fn with each object of a resource, several times a second until the test ends.
// After an error, the next round tries again.
func (i incident) reconcile(resource schema.GroupVersionResource, fn func(context.Context, *unstructured.Unstructured) error) {
	ctx := i.t.Context()
	var running sync.WaitGroup
	i.t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(400 * time.Millisecond); ctx.Err() == nil; <-tick {
			list, err := i.dynamic.Resource(resource).List(ctx, metav1.ListOptions{})
			for n := 0; err == nil && n < len(list.Items); n++ {
				if list.Items[n].GetDeletionTimestamp() == nil {
					_ = fn(ctx, &list.Items[n])
				}
			}
		}
	})
}

func (i incident) setStatus(ctx context.Context, by string, r schema.GroupVersionResource, o *unstructured.Unstructured, to fields) error {
	patch, err := json.Marshal(fields{"status": to})
	if err != nil {
		return err
	}
	options := metav1.PatchOptions{FieldManager: by}
	_, err = i.dynamic.Resource(r).Namespace(o.GetNamespace()).Patch(ctx, o.GetName(), types.MergePatchType, patch, options, "status")
	return err
}

// imitateSources stands in for Flux's source controller. It serves local repositories, and one chart.
func (i incident) imitateSources() {
	var archives sync.Map // by digest
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		archive, _ := archives.Load(strings.TrimPrefix(r.URL.Path, "/"))
		_, _ = w.Write(nested.Get[[]byte](archive)) // the reader checks the digest
	}))
	i.t.Cleanup(server.Close)
	offer := func(ctx context.Context, r schema.GroupVersionResource, o *unstructured.Unstructured, revision string, pack *exec.Cmd) error {
		status := nested.Map(o.Object, "status")
		if nested.String(status, "artifact", "revision") == revision && status["observedGeneration"] == o.GetGeneration() {
			return nil
		}
		archive, err := pack.Output()
		if err != nil {
			return err
		}
		digest, now := fmt.Sprintf("sha256:%x", sha256.Sum256(archive)), time.Now().UTC().Format(time.RFC3339)
		archives.Store(digest, archive)
		artifact := fields{"revision": revision, "digest": digest, "path": digest, "url": server.URL + "/" + digest, "lastUpdateTime": now}
		return i.setStatus(ctx, "source-controller", r, o, fields{
			"observedGeneration": o.GetGeneration(),
			"artifact":           artifact,
			"conditions":         []any{fields{"type": "Ready", "status": "True", "reason": "Succeeded", "lastTransitionTime": now}},
		})
	}
	i.reconcile(gitRepositories, func(ctx context.Context, o *unstructured.Unstructured) error {
		dir := nested.String(o.Object, "spec", "url")
		head, err := os.ReadFile(dir + "/.git/refs/heads/main")
		if err != nil {
			return err
		}
		commit := strings.TrimSpace(string(head))
		return offer(ctx, gitRepositories, o, "main@sha1:"+commit, exec.Command("git", "-C", dir, "archive", "--format=tar.gz", commit))
	})
	i.reconcile(helmCharts, func(ctx context.Context, o *unstructured.Unstructured) error {
		return offer(ctx, helmCharts, o, "1.0.0", exec.Command("tar", "-C", "testdata/undo", "-cz", "database"))
	})
}

const certificateName = "cert-manager.io/certificate-name"

// imitateCertManager stands in for cert-manager 1.21 with --enable-certificate-owner-ref, with its field managers and its order
// of writes. A key is random text, and a request has the key itself. It works while the Deployment cert-manager exists.
func (i incident) imitateCertManager() {
	installed := func(ctx context.Context) bool {
		_, err := i.client.AppsV1().Deployments("cert-manager").Get(ctx, "cert-manager", metav1.GetOptions{})
		return err == nil
	}
	i.reconcile(ingresses, func(ctx context.Context, ingress *unstructured.Unstructured) error {
		certificate := ownedBy(ingress, "cert-manager.io/v1", "Certificate", ingress.GetName(), fields{"spec": fields{"isCA": false}})
		_, err := i.dynamic.Resource(certificates).Namespace(ingress.GetNamespace()).Get(ctx, ingress.GetName(), metav1.GetOptions{})
		if !apierrors.IsNotFound(err) || !installed(ctx) {
			return err
		}
		// The API server accepts new resources again while only a test's finalizer holds their definition.
		definitions := schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
		definition, err := i.dynamic.Resource(definitions).Get(ctx, "certificates.cert-manager.io", metav1.GetOptions{})
		if err != nil || definition.GetDeletionTimestamp() != nil {
			return err
		}
		return i.createAs(ctx, "cert-manager-ingress-shim", certificates, certificate)
	})
	i.reconcile(certificates, func(ctx context.Context, certificate *unstructured.Unstructured) error {
		key, valid, err := i.currentKey(ctx, certificate)
		switch {
		case err != nil, valid && key == "", !installed(ctx):
			return err
		case valid:
			return i.storeKey(ctx, certificate, key)
		}
		return i.issue(ctx, certificate)
	})
}

func ownedBy(owner *unstructured.Unstructured, apiVersion, kind, name string, content fields) *unstructured.Unstructured {
	o := &unstructured.Unstructured{Object: content}
	o.SetAPIVersion(apiVersion)
	o.SetKind(kind)
	o.SetNamespace(owner.GetNamespace())
	o.SetName(name)
	o.SetOwnerReferences([]metav1.OwnerReference{*metav1.NewControllerRef(owner, owner.GroupVersionKind())})
	return o
}

func (i incident) createAs(ctx context.Context, manager string, r schema.GroupVersionResource, o *unstructured.Unstructured) error {
	_, err := i.dynamic.Resource(r).Namespace(o.GetNamespace()).Create(ctx, o, metav1.CreateOptions{FieldManager: manager})
	return err
}

func revisionOf(certificate *unstructured.Unstructured) int64 {
	return nested.Get[int64](certificate.Object, "status", "revision")
}

func requestName(certificate *unstructured.Unstructured, revision int64) string {
	return fmt.Sprint(certificate.GetName(), "-", revision)
}

// currentKey reports whether the Secret exists, and matches the current request if there is one.
// It returns the key only if the Secret needs its owner.
func (i incident) currentKey(ctx context.Context, certificate *unstructured.Unstructured) (key string, valid bool, err error) {
	namespace := certificate.GetNamespace()
	secret, err := i.dynamic.Resource(coreSecrets).Namespace(namespace).Get(ctx, certificate.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", false, nil
	} else if err != nil {
		return "", false, err
	}
	key, name := nested.String(secret.Object, "data", "tls.key"), requestName(certificate, revisionOf(certificate))
	request, err := i.dynamic.Resource(certificateRequests).Namespace(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return "", false, err
	}
	valid = err != nil || nested.String(request.Object, "spec", "request") == key
	if len(secret.GetOwnerReferences()) > 0 {
		key = ""
	}
	return key, valid, nil
}

func (i incident) storeKey(ctx context.Context, certificate *unstructured.Unstructured, key string) error {
	secret := ownedBy(certificate, "v1", "Secret", certificate.GetName(), fields{"data": fields{"tls.key": key}})
	secret.SetAnnotations(map[string]string{certificateName: certificate.GetName()})
	options := metav1.ApplyOptions{FieldManager: "cert-manager-certificates-issuing", Force: true}
	_, err := i.dynamic.Resource(coreSecrets).Namespace(secret.GetNamespace()).Apply(ctx, secret.GetName(), secret, options)
	return err
}

func (i incident) issue(ctx context.Context, certificate *unstructured.Unstructured) error {
	namespace, key, revision := certificate.GetNamespace(), rand.Text()[:24], revisionOf(certificate)+1
	// Like cert-manager, it first writes to the Certificate, which fails if that is gone by now.
	if err := i.setStatus(ctx, "cert-manager-certificates-trigger", certificates, certificate, fields{"issuing": true}); err != nil {
		return err
	}
	next := ownedBy(certificate, "v1", "Secret", certificate.GetName()+"-"+strings.ToLower(key[:5]), fields{"data": fields{"tls.key": key}})
	next.SetLabels(map[string]string{"cert-manager.io/next-private-key": "true"})
	if err := i.createAs(ctx, "cert-manager-certificates-key-manager", coreSecrets, next); err != nil {
		return err
	}
	defer func() {
		_ = i.dynamic.Resource(coreSecrets).Namespace(namespace).Delete(ctx, next.GetName(), metav1.DeleteOptions{})
	}()
	name := requestName(certificate, revision)
	request := ownedBy(certificate, "cert-manager.io/v1", "CertificateRequest", name, fields{"spec": fields{"request": key}})
	request.SetAnnotations(map[string]string{certificateName: certificate.GetName()})
	if err := i.createAs(ctx, "cert-manager-certificates-request-manager", certificateRequests, request); err != nil {
		return err
	}
	if err := i.storeKey(ctx, certificate, key); err != nil {
		return err
	}
	err := i.setStatus(ctx, "cert-manager-certificates-issuing", certificates, certificate, fields{"revision": revision, "issuing": nil})
	if err != nil {
		return err
	}
	previous := requestName(certificate, revision-1)
	return i.dynamic.Resource(certificateRequests).Namespace(namespace).Delete(ctx, previous, metav1.DeleteOptions{})
}
