package apiserver

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestUndoGuards tests what undo must leave alone or refuse, and follows its advice.
func TestUndoGuards(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startForUndo(t)
	for name, scenario := range map[string]func(incident){
		"data": incident.keepsData, "autoscaler": incident.respectsAutoscaler, "immutable": incident.refusesImmutable,
		"namespace": incident.restoresNamespace, "secrets": incident.leavesOnlyCopies, "keys-first": incident.waitsForKeys,
		"random": func(i incident) { i.randomEdits(5) },
	} {
		t.Run(name, func(t *testing.T) { scenario(c.newIncident(t, name, "--server-side")) })
	}
}

func (i incident) keepsData() {
	i.run(`k patch sts/db -p '{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenScaled":"Delete"}}}'
		echo '{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"disk"},"spec":{"storageClassName":"own","accessModes":["ReadWriteOnce"],
		"capacity":{"storage":"1Gi"},"hostPath":{"path":"/disk"},"persistentVolumeReclaimPolicy":"Delete"}}' | k create -f -`)
	undo := i.undo()
	i.run(`k scale sts/db --replicas=2; k patch cm/settings -p '{"metadata":{"finalizers":["a.io/b"]}}'
		k patch pv/disk -p '{"metadata":{"labels":{"bad":"label"}},"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'
		uid=$(k create cm owner -o jsonpath={.metadata.uid})
		echo '{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"new","ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":"'$uid'"}]},
		"spec":{"storageClassName":"own","accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}' | k create -f -`)
	i.await("k get pvc/data-db-1 && k get pvc/new | grep Bound")
	i.wantState(i.state(), i.run(undo, "no steps", "keeps spec.replicas", "it owns persistentvolumeclaim/new", "keeps the finalizer a.io/b"))
	i.run(undo+" pv/disk", "reverted", "keeps spec.persistentVolumeReclaimPolicy")
	i.run("k get pv/disk --show-labels", "Retain", "Bound", "data/new", "~bad=")
	i.run(undo+" --include=data,finalizers", "MAY DESTROY DATA")
	i.await("! k get pvc/new && ! k get cm/owner && ! k get cm/settings -o yaml | grep a.io/b")
}

// leavesOnlyCopies also runs the printed commands after some rescue work.
func (i incident) leavesOnlyCopies() {
	i.run("secret kubectl AAAA")
	undo := i.undo()
	i.run(spoil + "k create secret generic keys --from-literal=a=b; edit OpenAPI-Generator secret/login 'data: {password: BBBB}'")
	out := i.run(undo, "may be the only copy")
	i.run("k get secret/keys; is secret/login data.password BBBB; k label secret/login rescue=1; k delete svc/web")
	for _, command := range regexp.MustCompile(`keelson undo secret/.*`).FindAllString(out, -1) {
		i.fails(command, "add --yes")
		i.run(command + " --yes")
	}
	i.run(lastLine(out) + " --yes; is cm/settings data.mode bad")
	i.run("gone secret/keys svc/web; is secret/login data.password AAAA; is secret/login metadata.labels.rescue 1")
}

func (i incident) respectsAutoscaler() {
	const scaled = "k get deploy/web -o jsonpath={.spec.replicas} | grep -x "
	before, withoutAutoscaler := i.state(), i.undo()
	i.run("k autoscale deploy/web --min=4 --max=5")
	i.await(scaled + "4")
	undo := i.undo()
	i.run("k scale deploy/web --replicas=0 && " + undo + " && " + scaled + "4")
	scalesUp, _ := i.after("web", 1, "edit pod-autoscaler deploy/web 'spec: {replicas: 5}'")
	i.run("k scale deploy/web --replicas=0 && "+undo+scalesUp+" && "+scaled+"5", "~applied again")
	i.run("k scale deploy/web --replicas=5 && k set image deploy/web web=bad && "+undo+" && "+scaled+"5", "keeps spec.replicas", "reverted")
	i.wantState(before, i.run(withoutAutoscaler))
}

func (i incident) refusesImmutable() {
	before, undo := i.state(), i.undo()
	i.run(`k patch cm/settings -p '{"immutable":true,"data":{"mode":"bad"}}' && k label svc/web bad=label && k create cm extra`)
	i.wantState(i.state(), i.fails(undo, "field is immutable", "add --partial"))
	i.fails(undo+" --partial", "1 object was not taken back")
	i.run("k get cm,svc -o yaml", "mode: bad", "~bad: label", "~extra")
	i.wantState(before, i.run("k delete cm/settings && "+undo))
}

func (i incident) restoresNamespace() {
	before, undo := i.state(), i.undo()
	i.run("k delete ns $NS")
	out := i.run(undo, "recreate  namespace/", "recreate  persistentvolumeclaim/data-db-0")
	i.await("k get cm/kube-root-ca.crt sa/default")
	i.wantState(before, out)
	i.run(undo, "Nothing to undo")
}

// intercept returns the flag for a proxy that hands each real write to a function.
func (i incident) intercept(write func(r *http.Request, send func())) string {
	target, err := url.Parse(i.config.Host)
	testaid.Must(i.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, err = rest.TransportFor(i.config)
	testaid.Must(i.t, err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.URL.Query().Has("dryRun") {
			proxy.ServeHTTP(w, r)
			return
		}
		answer := httptest.NewRecorder()
		write(r, func() { proxy.ServeHTTP(answer, r) })
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w)
	}))
	i.t.Cleanup(server.Close)
	file := filepath.Join(i.t.TempDir(), "kubeconfig")
	const text = `{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: %q}}]}`
	testaid.Must(i.t, os.WriteFile(file, fmt.Appendf(nil, text, server.URL), 0o600))
	return " --kubeconfig=" + file
}

// waitsForKeys reverts no object whose Secret has not returned, and follows undelete's advice for a Secret that was replaced.
func (i incident) waitsForKeys() {
	i.run(`secret bosun AAAA "$(owner ship/argo 'controller: true')"`)
	undo := i.undo() + " ship/argo"
	i.run("edit kubectl ship/argo 'spec: {masts: 9}'; k delete secret/login")
	i.fails(undo+i.intercept(func(r *http.Request, send func()) {
		r.URL.Path = strings.Replace(r.URL.Path, "/secrets", "/refused", 1)
		send()
	}), "could replace the missing secret/login")
	i.run("is ship/argo spec.masts 9; " + undo + "; is secret/login data.password AAAA")

	i.run("k delete ship/argo --cascade=foreground; secret bosun BBBB")
	out := i.fails("keelson undelete ship/argo -n $NS --apply", "secret/login -n keys-first cannot return")
	i.run(regexp.MustCompile(`keelson undo secret/.*`).FindString(out) + " --yes; is secret/login data.password AAAA")
}

// TestUndoAfterKeyRotation rewrites the Secrets with a new key, and drops the old one. Without any key, keelson sees them as under a KMS.
func TestUndoAfterKeyRotation(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	config := filepath.Join(t.TempDir(), "keys.yaml")
	setKeys := func(names ...string) {
		text := "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n  - aescbc:\n      keys:\n"
		for _, name := range names {
			text += fmt.Sprintf("      - {name: %s, secret: %s}\n", name, strings.Repeat(name, 32))
		}
		testaid.Must(t, os.WriteFile(config, []byte(text), 0o600))
	}
	setKeys("a")
	withKeys := "--encryption-provider-config=" + config
	i := incident{startCluster(t, harness.Keelson, withKeys), t, "shop"}
	i.run("k create ns $NS; secret kubectl AAAA; k create secret generic applied --from-literal=a=b --save-config; k create cm settings --from-literal=mode=good")
	undo := i.undo()
	setKeys("b", "a")
	i.api.Kill()
	i.startAPI()
	i.run("k get secrets -o json | k replace -f -")
	setKeys("b")
	for _, flag := range []string{"", withKeys} {
		i.run(spoil+undo+" "+flag+"\n"+repaired, "login -n shop: it was rewritten")
	}
	i.run("secret kubectl BBBB")
	i.fails(undo, "its exact state is unknown")
	i.run(undo + " " + withKeys + "; is secret/login data.password AAAA")
}
