package apiserver

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestUndoIncidents plays incidents among operators, webhooks and volumes. Each takes one command, or the next steps that it prints.
func TestUndoIncidents(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startForUndo(t)
	for _, tt := range []struct {
		name string
		play func(incident)
		row  string // of the summary
	}{
		// One command.
		{"node-labels", incident.nodeLabels, "labels.pool web → batch"},
		{"operators-secret", incident.operatorsSecret, "data.password changed"},
		{"broken-webhook", incident.brokenWebhook, "created validatingwebhookconfiguration"},
		{"webhook-namespace", incident.webhookNamespace, "deleted namespace"},
		{"webhook-deployment", incident.webhookDeployment, "deleted deployment"},
		{"api-upgrade", incident.apiUpgrade, "annotations.bundle 1 → 2"},
		{"storage-upgrade", incident.storageUpgrade, "image 1 → 2"},
		{"other-size", incident.otherSize, "statefulset"},
		{"storage-failover", incident.storageFailover, "good → bad"},
		{"storage-version", incident.storageVersion, "new → bad"},
		{"larger-disk", incident.largerDisk, "size 1 → 2"},
		{"quota", incident.quota, "created resourcequota"},
		{"deleted-lock", incident.deletedLock, "deleted namespace"},
		{"adopted", incident.adopted, "good → bad"},
		// Next steps.
		{"stuck-namespace", incident.stuckNamespace, "stuck-namespace (unfinished)"},
		{"replaced-claim", incident.replacedClaim, "deleted pvc"},
		{"database-again", incident.databaseAgain, "pvc data"},
		{"operator-removed", incident.operatorRemoved, "deleted crd"},
		{"pruning-sync", incident.pruningSync, "deleted secret"},
		{"erased-volume", incident.erasedVolume, "pv erased-volume-old"},
		{"claim-in-use", incident.claimInUse, "data-db-0 (unfinished)"},
		{"webhook-deadlock", incident.webhookDeadlock, "deleted deployment"},
		{"outside", incident.outside, "deleted namespace"},
		{"forbidden", incident.forbidden, "good → bad"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			i := incident{c, t, tt.name}
			i.run("k create ns $NS; k create cm settings --from-literal=mode=good")
			i.await("k get cm/kube-root-ca.crt sa/default")
			i.run("touch ~/$NS.since")
			tt.play(i)
			i.wantScreen(i.run("cat ~/$NS.screen"), tt.row)
		})
	}
}

const (
	spoil    = "edit kubectl cm/settings 'data: {mode: bad}'\n"
	repaired = "is cm/settings data.mode good\n"
)

func (i incident) undoAll() string { return strings.Replace(i.undo(), "-n $NS", "-A", 1) }

// follow runs the last next steps of an output.
func (i incident) follow(out string, says ...string) string {
	i.t.Helper()
	steps := regexp.MustCompile(`Next steps:\n((?:  .*\n)+)`).FindAllStringSubmatch(out, -1)
	if steps == nil {
		i.t.Fatalf("there is no next step:\n%s", out)
	}
	return i.run(steps[len(steps)-1][1], says...)
}

// define creates a resource, and waits until it is served.
func (i incident) define(kind, more string) {
	i.run("define " + kind + " " + more)
	i.await("k get " + kind)
}

// serve starts a webhook behind the Service hook, and returns its clientConfig.
func (i incident) serve(review func(request, response map[string]any)) string {
	chain, key, err := cert.GenerateSelfSignedCertKey("hook."+i.namespace+".svc", nil, nil)
	testaid.Must(i.t, err)
	pair, err := tls.X509KeyPair(chain, key)
	testaid.Must(i.t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body map[string]any
		_ = json.NewDecoder(r.Body).Decode(&body) // the API server refuses the answer to a broken request
		response := map[string]any{"uid": nested.String(body, "request", "uid")}
		review(nested.Map(body, "request"), response)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"apiVersion": body["apiVersion"], "kind": body["kind"], "response": response})
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	i.t.Cleanup(server.Close)
	i.run("k create service externalname hook --external-name=127.0.0.1")
	return fmt.Sprintf("{service: {name: hook, namespace: $NS, port: %d}, caBundle: %s}",
		server.Listener.Addr().(*net.TCPAddr).Port, base64.StdEncoding.EncodeToString(chain))
}

// installWebhook guards a resource. The webhook works only while its Deployment exists, and is slow to start.
func (i incident) installWebhook(resource, probe string) {
	var calls atomic.Int64
	var running atomic.Value
	config := i.serve(func(_, response map[string]any) {
		d, err := i.client.AppsV1().Deployments(i.namespace).Get(i.t.Context(), "hook", metav1.GetOptions{})
		if err != nil || running.Swap(d.UID) != d.UID {
			calls.Store(0)
		}
		if calls.Add(1) < 4 {
			panic(http.ErrAbortHandler)
		}
		response["allowed"], response["warnings"] = true, []string{"it was checked"}
	})
	i.run(`k create deploy hook --image=hook; webhook ` + resource + ` "` + config + `"`)
	i.await("k label " + probe + " probe=1 --dry-run=server 2>&1 | grep 'it was checked'")
}

func (i incident) nodeLabels() {
	const join = `put kubelet "{apiVersion: v1, kind: Node, metadata: {name: %s, labels: {os: linux}}}"` + "\n"
	i.run(fmt.Sprintf(join, "old") + "k label node/old pool=web rack=1")
	undo := i.undo()
	i.run(fmt.Sprintf(join, "new") + `k label nodes --all --overwrite pool=batch; k label node/old rack-; k cordon old
		edit weaver node/old 'metadata: {annotations: {tunnel: up}}'`)
	i.run(undo+" nodes", "node/new: created by kubelet", "weaver: may be a controller")
	i.run(`is node/old metadata.labels '{"os":"linux","pool":"web","rack":"1"}'; is node/new metadata.labels '{"os":"linux"}'
		is node/old spec.unschedulable ''; is node/old metadata.annotations.tunnel up`)
	i.run(undo+" nodes", "~Nothing to undo")
	i.run(undo + " node/old --include=doubtful; is node/old metadata.annotations.tunnel ''; k delete node/old node/new")
}

func (i incident) operatorsSecret() {
	i.run(`put kubectl '{apiVersion: test.keelson.io/v1, kind: Ship, metadata: {name: argo}, spec: {masts: 1}}'
		edit bosun ship/argo 'status: {afloat: true}' --subresource=status; secret bosun AAAA "$(owner ship/argo 'controller: true')"`)
	undo := i.undo()
	i.run(`edit bosun secret/login 'data: {password: BBBB, host: CCCC}'; edit kubectl-edit secret/login 'data: {password: DDDD}'`)
	i.run(undo, "bosun: a controller, because it writes the status of ship")
	i.run(`is secret/login data '{"host":"CCCC","password":"BBBB"}'`)
	i.run(undo, "no steps")

	undo = i.undo()
	i.run(`k delete secret/login; secret bosun EEEE "$(owner ship/argo 'controller: true')"`)
	i.follow(i.run(undo, "no steps"))
	i.run("is secret/login data.password BBBB")
}

func (i incident) brokenWebhook() {
	undo, undoAll := i.undo(), i.undoAll()
	mistake := func() {
		i.await(spoil)
		i.run(`webhook configmaps "{service: {name: none, namespace: $NS}}"`)
		i.await("refused cm/settings")
	}
	mistake()
	i.run(undoAll+"\n"+repaired, "is checked when")
	mistake()
	out := i.fails(undo, "nothing was changed")
	i.run(regexp.MustCompile(`keelson undo validating.*`).FindString(out))
	i.await("! refused cm/settings")
	i.follow(out)
	i.run(repaired)

	// The webhook hides another refusal.
	i.run(`k create cm extra; k create secret generic login; k delete cm/settings; k create quota none --hard=configmaps=0
		webhook configmaps "{service: {name: none, namespace: $NS}}"`)
	i.await("refused cm/extra && k get quota/none | grep /0")
	i.fails(undoAll+" --exclude=quota", "remaining steps were not taken", "exceeded quota")
	i.run("k get secret/login; gone validatingwebhookconfiguration/$NS")
}

const argo = `put kubectl '{apiVersion: test.keelson.io/v1, kind: Ship, metadata: {name: argo}, spec: {masts: 1}}'` + "\n"

func (i incident) webhookNamespace() {
	i.run(argo)
	i.installWebhook("ships", "ship/argo")
	undo := i.undo()
	i.run("k delete ns $NS; " + undo + "; is ship/argo spec.masts 1")
}

func (i incident) webhookDeployment() {
	i.installWebhook("configmaps", "cm/settings")
	undo := i.undo()
	i.run(spoil + "k delete deploy/hook")
	i.run(undo+"\n"+repaired, "the API server says: it was checked")
}

func (i incident) webhookDeadlock() {
	i.installWebhook("deployments", "deploy/hook")
	undo := i.undo()
	i.run("k delete deploy/hook")
	i.follow(i.fails(undo, "nothing was changed"))
	i.run("k get deploy/hook validatingwebhookconfiguration/$NS")
}

func (i incident) quota() {
	undo := i.undo()
	i.run("k delete cm/settings; k create quota none --hard=configmaps=0")
	i.await("k create cm probe --dry-run=server 2>&1 | grep exceeded || [ ${PIPESTATUS[1]} = 0 ]")
	i.run(undo + "\n" + repaired)
}

// awaitStorage rewrites an object until it is stored in v2.
func (i incident) awaitStorage(resource, write string) {
	i.await(write + "; etcdctl get --prefix /registry/$NS.test/" + resource + ` | grep '^{"apiVersion":"[^"]*/v2"'`)
}

// apiUpgrade brings a new storage version, and a policy that forbids the way back.
func (i incident) apiUpgrade() {
	i.define("Route", "")
	i.run(`k annotate crd/routes.$NS.test bundle=1; put kubectl "{apiVersion: $NS.test/v1, kind: Route, metadata: {name: web}, spec: {to: web}}"`)
	undo := i.undoAll()
	i.run(`define Route "$(version v1 false), $(version v2 true)"; k annotate --overwrite crd/routes.$NS.test bundle=2; define Grant`)
	i.awaitStorage("routes", `edit kubectl route/web "spec: {to: bad-$RANDOM}"`)
	i.run("policy $NS.test")
	i.await("refused route/web")
	i.run(undo, "its resources could lose fields")
	i.run("is route/web spec.to web; is crd/routes.$NS.test metadata.annotations.bundle 2")
}

// storageVersion has a conversion that renames a field.
func (i incident) storageVersion() {
	config := i.serve(func(request, response map[string]any) {
		for _, o := range nested.List(request, "objects") {
			name := map[bool]string{true: "old", false: "new"}[strings.HasSuffix(nested.String(request, "desiredAPIVersion"), "v1")]
			nested.Map(o)["spec"] = map[string]any{name: nested.String(o, "spec", "old") + nested.String(o, "spec", "new")}
			nested.Map(o)["apiVersion"] = request["desiredAPIVersion"]
		}
		response["convertedObjects"], response["result"] = request["objects"], map[string]any{"status": "Success"}
	})
	i.define("Lane", "")
	i.run(`for name in edited migrated; do put kubectl "{apiVersion: $NS.test/v1, kind: Lane, metadata: {name: $name}, spec: {old: good}}"; done
		define Lane "$(version v1 false), $(version v2 true)" \
			"conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: ` + config + `}}"`)
	undo := i.undo()
	i.awaitStorage("lanes", `edit kubectl lane.v1.$NS.test/edited "spec: {old: bad-$RANDOM}"`)
	i.run("k get lane/migrated -o json | k replace -f -")
	i.run(undo, `→ "good"`, "~migrated", "~spec.new")
	i.run(`is lane.v1.$NS.test/edited spec '{"old":"good"}'`)
	i.run(undo+"; k delete crd/lanes.$NS.test", "Nothing to undo")
}

// replicas installs a storage operator that keeps its state in the spec of resources without a controller reference.
func (i incident) replicas(kind string) {
	i.define(kind, "")
	i.run(`for name in a b; do
			put herder "{apiVersion: $NS.test/v1, kind: ` + kind + `, metadata: {name: $name, $(owner cm/settings)}, spec: {healthy: true, engine: 1}}"
		done
		put herder '{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lock}, spec: {holderIdentity: one}}'`)
}

func (i incident) storageUpgrade() {
	i.replicas("Engine")
	i.run("k create deploy manager --image=herder:1 --field-manager=helm")
	undo := i.undo()
	i.run(`k set image deploy/manager '*=herder:2' --field-manager=helm; edit herder engine/a 'spec: {engine: 2}'
		k create deploy engine-2 --image=engine:2 --field-manager=herder`)
	i.run(undo, "herder: a controller, because it holds lease")
	i.run("is deploy/manager .image herder:1; is engine/a spec.engine 2; k get deploy/engine-2")
}

func (i incident) storageFailover() {
	i.replicas("Replica")
	i.run("k label replica/b seen=1")
	undo := i.undoAll()
	i.run(spoil + "edit herder replica/a 'spec: {healthy: false}'; k delete replica/b")
	i.run(undo + "\n" + repaired + "is replica/a spec.healthy false; gone replica/b")
}

// deletedLock loses its namespace after a failover.
func (i incident) deletedLock() {
	const renew = `for n in 1 2 3 4; do edit warden cm/lock "data: {leader: %s, renewed: '$n'}"; done` + "\n"
	i.run("k create cm lock --from-literal=leader= --field-manager=warden\n" + fmt.Sprintf(renew, "old"))
	undo := i.undo()
	i.run(spoil + fmt.Sprintf(renew, "new") + "k delete ns $NS")
	for range 2 {
		i.run(undo + "\n" + repaired + "is cm/lock data.leader new")
	}
}

// adopted also undoes the undo after a colleague has continued to work.
func (i incident) adopted() {
	i.run("secret kubectl AAAA")
	undo := i.undo()
	i.run(spoil + argo + `edit db-operator secret/login "metadata: {$(owner ship/argo)}"`)
	out := i.run(undo + " --include=data")
	i.await("gone ship/argo && k get secret/login && is secret/login metadata.ownerReferences ''")
	i.run("k create cm colleague --from-literal=a=b; " + lastLine(out) + " --yes; is cm/settings data.mode bad; k get cm/colleague ship/argo")
}

func (i incident) otherSize() {
	i.run("statefulset; secret helm AAAA")
	undo := i.undo()
	i.run("k delete sts/db secret/login; statefulset 2Gi; secret helm BBBB")
	i.run(undo+"; is secret/login data.password AAAA", "keeps spec.volumeClaimTemplates")
}

func (i incident) largerDisk() {
	i.define("Store", `"$(version v1 true "properties: {spec: {type: object, properties: {buffers: {type: integer},
		size: {type: integer, x-kubernetes-validations: [{rule: 'self >= oldSelf', message: disks cannot shrink}]}}}}")"`)
	i.run(`put kubectl "{apiVersion: $NS.test/v1, kind: Store, metadata: {name: db}, spec: {size: 1, buffers: 1}}"`)
	undo := i.undo()
	i.run(spoil + "edit kubectl store/db 'spec: {size: 2, buffers: 2}'")
	i.fails(undo, "keeps spec.size", "disks cannot shrink", "1 object was not taken back in full", "~spec.size: 2 → 1")
	i.run(repaired + `is store/db spec '{"buffers":1,"size":2}'`)
}

// finalized installs an operator with a resource that has its finalizer.
func (i incident) finalized(kind string) {
	i.define(kind, "")
	i.run("operator " + strings.ToLower(kind) + `s; k create deploy web --image=web
		put kubectl "{apiVersion: $NS.test/v1, kind: ` + kind + `, metadata: {name: shop, finalizers: [keeper.test/delete-all]}, spec: {path: shop}}"`)
}

func (i incident) stuckNamespace() {
	i.finalized("Bucket")
	undo := i.undo()
	i.run("k delete ns $NS --wait=false")
	i.await("gone deploy,cm,sa && field bucket/shop metadata.deletionTimestamp | grep .")
	i.follow(i.fails(undo, "finalizer keeper.test/delete-all", "~--partial"))
	i.run(repaired + "k get deploy/keeper; is bucket/shop metadata.deletionTimestamp ''; is bucket/shop spec.path shop")
}

func (i incident) operatorRemoved() {
	i.finalized("App")
	undo := i.undoAll()
	i.run("k delete deploy/keeper deploy/web sa/keeper clusterrole/$NS clusterrolebinding/$NS crd/apps.$NS.test --wait=false")
	i.await("field app/shop metadata.deletionTimestamp | grep .")
	out := i.fails(undo, "may bring back an operator")
	i.fails(undo + " --partial --include=data,finalizers")
	i.run("k get deploy/web; gone deploy/keeper clusterrolebinding/$NS")
	i.follow(out)
	i.run("k get deploy/keeper; is app/shop metadata.deletionTimestamp ''; is app/shop spec.path shop")
}

func (i incident) outside() {
	i.finalized("Crate")
	undo := i.undo()
	i.run("k delete ns/$NS clusterrole/$NS clusterrolebinding/$NS crd/crates.$NS.test --wait=false")
	i.await("gone deploy,cm,sa && field crate/shop metadata.deletionTimestamp | grep .")
	i.follow(i.fails(undo, "outside the selection"))
	i.run("k get deploy/keeper clusterrole/$NS clusterrolebinding/$NS crate/shop")
}

func (i incident) replacedClaim() {
	i.run("volume old; statefulset")
	i.await("is pvc/data-db-0 spec.volumeName $NS-old && k get pod/db-0")
	undo := i.undo()
	i.run("volume empty Delete; k delete pvc/data-db-0; k delete pod/db-0")
	i.await("is pvc/data-db-0 spec.volumeName $NS-empty && is pv/$NS-old status.phase Released && k get pod/db-0")
	i.follow(i.run(undo, "its data is on the volume replaced-claim-old", "~Nothing to undo"))
	i.await("is pvc/data-db-0 spec.volumeName $NS-old")
	i.run("is pv/$NS-empty spec.persistentVolumeReclaimPolicy Retain; "+undo, "Nothing to undo")
}

func (i incident) claimInUse() {
	i.run("volume old Delete; NODE=one statefulset")
	i.await("is pvc/data-db-0 spec.volumeName $NS-old && k get pod/db-0")
	undo := i.undo()
	i.run("volume empty; k delete pvc/data-db-0 --wait=false")
	i.run(`keelson log -n $NS --summary -o json | grep 'data-db-0.*deletion began.*"routine":false'`)
	i.follow(i.fails(undo, "Retain the volumes now"))
	i.await("is pvc/data-db-0 status.phase Bound && is pvc/data-db-0 spec.volumeName $NS-old && k get pod/db-0")
}

func (i incident) databaseAgain() {
	const create = argo + `owned=$(owner ship/argo 'controller: true'); claim db-operator "$owned"; secret db-operator %s "$owned"`
	i.run("volume old\n" + fmt.Sprintf(create, "AAAA"))
	i.await("is pvc/data spec.volumeName $NS-old")
	undo := i.undo()
	i.run("k delete ship/argo")
	i.await("gone pvc/data secret/login")
	i.run("volume empty Delete\n" + fmt.Sprintf(create, "BBBB"))
	i.await("is pvc/data spec.volumeName $NS-empty")
	i.follow(i.run(undo, "WITHOUT their earlier data"))
	i.await("is pvc/data status.phase Bound")
	i.run(`is pvc/data spec.volumeName $NS-old; is secret/login data.password AAAA; is pv/$NS-empty spec.persistentVolumeReclaimPolicy Retain
		is pvc/data 'metadata.ownerReferences[0].uid' $(field ship/argo metadata.uid)`)
}

func (i incident) erasedVolume() {
	i.run("volume old Delete; claim kubectl")
	i.await("is pvc/data spec.volumeName $NS-old")
	undo := i.undo()
	i.run("k delete pvc/data pv/$NS-old; volume empty")
	out := i.run(undo, "erased-volume-old, which is gone")
	i.await("is pvc/data spec.volumeName $NS-empty")
	i.follow(i.follow(out, "which it does not use")) // the disk has been restored
	i.await("is pvc/data status.phase Bound && is pvc/data spec.volumeName $NS-old")
}

func (i incident) pruningSync() {
	i.run("GROUP=argoproj.io define Application; GROUP=kustomize.toolkit.fluxcd.io define Kustomization")
	i.await("k get applications,kustomizations")
	i.run(`put flux '{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: root}, spec: {prune: true}}'
		put kustomize-controller "{apiVersion: argoproj.io/v1, kind: Application, spec: {syncPolicy: {automated: {prune: true}}},
			metadata: {name: shop, labels: {kustomize.toolkit.fluxcd.io/name: root, kustomize.toolkit.fluxcd.io/namespace: $NS}}}"
		secret argocd-controller AAAA "annotations: {argocd.argoproj.io/tracking-id: 'shop:/Secret:$NS/login'}"`)
	undo := i.undo()
	i.run("k delete secret/login")
	out := i.run(undo, "Argo CD manages it")
	i.run("k delete secret/login") // the next sync
	i.follow(out, "the sync stays suspended", "~manages it", "~Next steps")
	i.run("k get secret/login; is application/shop spec.syncPolicy '{}'; is kustomization/root spec.suspend true")
	i.run(undo + " --include=suspended; is application/shop spec.syncPolicy.automated.prune true; is kustomization/root spec.suspend ''")
}

func (i incident) forbidden() {
	undo := `sed 's/^  user:$/&\n    as: guest/' $KUBECONFIG >guest; ` + i.undo() + " --kubeconfig=guest"
	i.run(spoil)
	i.fails(undo, "needs permission to get the namespace", "~another cluster")
	i.run("k create rolebinding guest --clusterrole=cluster-admin --user=guest")
	i.await("k auth can-i update cm --as=guest")
	i.run(undo + " --exclude=rolebinding/guest\n" + repaired)
}
