package apiserver

import (
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestUndoConverges lets people and controllers write while undo runs. It must exit with 0 if and only if the cluster has the target.
func TestUndoConverges(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startForUndo(t)
	for name, scenario := range map[string]func(incident){
		"others": incident.ignoresOtherFields, "people": incident.yieldsToPeople, "once": incident.appliesAgain,
		"always": incident.givesUp, "restart": incident.toleratesRestarts, "faster": incident.toleratesControllers,
		"interrupted": incident.continues, "undelete": incident.undeletesAgain, "webhook": incident.noticesAdmission,
		"key": incident.removesOnlyThreats, "generator": incident.outlastsGenerator, "owners": incident.linksAtOnce,
	} {
		t.Run(name, func(t *testing.T) { scenario(c.newIncident(t, name, "--server-side")) })
	}
}

// rival runs a command from a proxy's goroutine.
func (i incident) rival(command string) {
	if out, err := i.shell(i.t, i.script(command)); err != nil {
		i.t.Errorf("%s: %v: %s", command, err, out)
	}
}

// before returns the flag for a proxy that runs a command before the first write to each of some objects or collections.
func (i incident) before(commands map[string]string) string {
	var done sync.Map
	return i.intercept(func(r *http.Request, send func()) {
		name := path.Base(r.URL.Path)
		if _, again := done.LoadOrStore(name, true); !again && commands[name] != "" {
			i.rival(commands[name])
		}
		send()
	})
}

// after returns the flag for a proxy that runs a command after some of the writes to an object or collection, and counts them all.
func (i incident) after(name string, times int64, command string) (string, *atomic.Int64) {
	var writes atomic.Int64
	return i.intercept(func(r *http.Request, send func()) {
		send()
		if path.Base(r.URL.Path) == name && writes.Add(1) <= times {
			i.rival(command)
		}
	}), &writes
}

// ignoresOtherFields: a change outside the target is no failure and stays, even in the same map or list.
func (i incident) ignoresOtherFields() {
	undo := i.undo()
	i.run("k label cm/settings ship/argo bad=label; k set image deploy/web web=bad; k set env deploy/web MODE-")
	i.run(undo + i.before(map[string]string{
		"settings": "k label cm/settings rival=1", "web": "k set env deploy/web RIVAL=2",
		"argo": "k label ship/argo rival=3 --field-manager=ship-operator",
	}))
	i.run("k get cm/settings ship/argo --show-labels", "rival=1", "rival=3", "~bad=")
	i.run("k get deploy/web -o jsonpath='{..image} {..env[*].name}'", "web:1.28 MODE RIVAL")
}

// yieldsToPeople changes the target before undo's write and after it, with kubectl and as a pipeline.
func (i incident) yieldsToPeople() {
	undo := i.undo()
	i.run(spoil + "k set image deploy/web web=bad; k label svc/web team=bad --overwrite; k delete secret/password")
	i.run("k create cm extra --from-literal=a=b; k create cm second")
	i.fails(undo+i.before(map[string]string{
		"settings": "edit kubectl-edit cm/settings 'data: {mode: fixed}'", "secrets": "k create secret generic password",
		"extra":  "k label cm/extra rival=2; k set image deploy/web web=fixed --field-manager=ci; k label svc/web team=bad --overwrite",
		"second": "k delete cm/second && k create cm second",
	}), "6 objects were not taken back", "run the same command again", "~applied again",
		"configmap/settings -n people: changed by kubectl-edit: data.mode",
		"deployment.apps/web -n people: changed by ci: spec.template.spec.containers[web].image",
		"service/web -n people: changed back by kubectl-label: metadata.labels.team",
		"configmap/extra -n people: changed by kubectl-label: metadata.labels",
		"secret/password -n people: changed by kubectl-create: data.password")
	i.run("is cm/settings data.mode fixed; is deploy/web .image fixed; is svc/web metadata.labels.team bad")
	i.run("is secret/password data ''; k get cm/extra cm/second")
}

// appliesAgain lets controllers react once to the last write of a run.
func (i incident) appliesAgain() {
	i.run("secret kubectl AAAA")
	before, undo := i.state(), i.undo()
	i.run(spoil + "k delete secret/login svc/web; k create cm extra")
	proxy, _ := i.after("extra", 1, `edit warden cm/settings 'data: {mode: bad}'; edit db-operator secret/login 'data: {password: BBBB}'
		edit db-operator svc/web 'spec: {selector: {app: other}}'; k create cm extra --from-literal=a=b --field-manager=warden`)
	i.wantState(before, i.run(undo+proxy, "~BBBB",
		"settings -n once: changed back by warden: data.mode; applied again", "login -n once: changed by db-operator: data.password",
		"extra -n once: created again by warden", "service/web -n once: changed by db-operator: spec.selector"))
	i.run(undo, "Nothing to undo")
	// Another manager would cause a conflict.
	i.run("sed '/NodePort/s/app: web/app: next/; s/mode: live/mode: next/' $DATA/shop/app.yaml | k apply --server-side -f -")
}

// givesUp meets a controller that insists, and a deletion. Once the controller has stopped, the same command finishes the undo.
func (i incident) givesUp() {
	before, undo := i.state(), i.undo()
	i.run(spoil + "k delete svc/web")
	proxy, writes := i.after("settings", 100, "edit db-operator cm/settings 'data: {mode: worse}'; k delete --ignore-not-found svc/web")
	i.fails(undo+proxy, "2 objects were not taken back", "service/web -n always: deleted by an unknown writer",
		"settings -n always: changed by db-operator: data.mode; it keeps happening")
	if n := writes.Load(); n > 4*3 { // each of the four attempts also restores the managers, after a conflict
		i.t.Errorf("undo has fought the controller with %d writes", n)
	}
	i.wantState(before, i.run(undo))
}

// toleratesRestarts has an unknown program that writes a variable into the container whose settings change.
func (i incident) toleratesRestarts() {
	const restart = "k set env deploy/web HASH=$(field cm/settings data.mode) --field-manager=stoker"
	i.run("k annotate deploy/web restart-on=settings")
	undo := i.undo()
	i.run(spoil + restart + "; k set image deploy/web web=bad")
	proxy, _ := i.after("settings", 1, restart)
	i.run(undo + proxy + "; is deploy/web .image web:1.28")
	i.run(undo, "Nothing to undo")
}

// toleratesControllers lets controllers create objects just before undo does. Only the values of a Secret must be the old ones.
func (i incident) toleratesControllers() {
	i.run(`owned=$(owner ship/argo 'controller: true'); secret db-operator AAAA "$owned"
		put bosun "{apiVersion: v1, kind: ConfigMap, metadata: {name: log, $owned}, data: {day: one}}"`)
	undo := i.undo()
	i.run("k delete ship/argo --cascade=foreground")
	i.run(undo+i.before(map[string]string{
		"configmaps": "k create cm log --from-literal=day=two --field-manager=bosun", "secrets": "secret db-operator BBBB",
	}), "configmap/log -n faster: has already been created again")
	i.run("is cm/log data.day two; is secret/login data.password AAAA")
}

// continues loses each write twice: before the API server gets it, and after.
func (i incident) continues() {
	before := i.state()
	var writes atomic.Int64
	command := i.undo() + i.intercept(func(_ *http.Request, send func()) {
		if writes.Add(1)%2 == 0 {
			send()
		}
		panic(http.ErrAbortHandler)
	})
	i.run("k set env deploy/web MODE- && k delete svc/web sts/db && k create cm extra")
	for runs := 0; ; runs++ {
		out, err := i.shell(i.t, i.script(command))
		if err == nil {
			break
		}
		if runs == 40 || !strings.Contains(out, "outcome unknown") || !strings.Contains(out, "run the same command again") {
			i.t.Fatalf("run %d: %v\n%s", runs, err, out)
		}
	}
	i.wantState(before, command)
	i.run(`sed 's/value: live/value: other/; s/postgres/mysql/' $DATA/shop/app.yaml | k apply --server-side -f -`)
}

// undeletesAgain lets an operator replace a restored password: once, and then until it is stopped.
func (i incident) undeletesAgain() {
	const undelete, replace = "keelson undelete secret/login -n $NS --apply", "edit db-operator secret/login 'data: {password: BBBB}'"
	i.run("secret db-operator AAAA; k delete secret/login")
	proxy, _ := i.after("secrets", 1, replace)
	i.run(undelete+proxy+"; is secret/login data.password AAAA", "changed by db-operator: data.password; applied again")

	i.run("k delete secret/login")
	i.fails(undelete+i.intercept(func(_ *http.Request, send func()) {
		send()
		i.rival(replace)
	}), "it keeps happening", "run the command again")
	i.run(undelete+"; is secret/login data.password AAAA", "~cannot return")
}

// noticesAdmission has a webhook that brings the bad value back in the same request.
func (i incident) noticesAdmission() {
	undo := i.undo() + " cm/settings"
	config := i.serve(func(_, response map[string]any) {
		response["allowed"], response["patchType"] = true, "JSONPatch"
		response["patch"] = []byte(`[{"op": "add", "path": "/data/mode", "value": "bad"}]`)
	})
	i.run(spoil + `KIND=Mutating webhook configmaps "` + config + `"`)
	i.await(`edit kubectl cm/settings 'data: {mode: probe}' --dry-run=server -o yaml | grep 'mode: bad'`)
	i.fails(undo, "except for data.mode: the API server changes the values back")
}

// removesOnlyThreats has cert-manager's objects without the controller, so that what undo leaves can be seen. TestUndoControllers has it.
func (i incident) removesOnlyThreats() {
	i.run("export GROUP=cert-manager.io; define Certificate; define CertificateRequest")
	i.await("k get certificates,certificaterequests")
	i.run(`put kubectl '{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: web}, spec: {secretName: login}}'
		secret cert-manager AAAA 'annotations: {cert-manager.io/certificate-name: web}'
		for n in 1 2 3; do
			put cert-manager "{apiVersion: cert-manager.io/v1, kind: CertificateRequest,
				metadata: {name: web-$n, annotations: {cert-manager.io/certificate-revision: '$n'}, $(owner certificate/web)}}"
			edit cert-manager certificaterequest/web-$n 'status: {certificate: BBBB}' --subresource=status
		done`)
	undo := i.undo() + " secret/login"
	issue := func(reason string) {
		i.run(`k delete secret/login; edit cert-manager certificate/web 'status: {revision: 2,
			conditions: [{type: Ready, status: "False"}, {type: Issuing, status: "True", reason: ` + reason + `}]}' --subresource=status`)
	}
	issue("DoesNotExist")
	i.fails(undo+" --exclude=certificaterequests,certificate/web", "about to replace its key, because certificaterequest/web-2 exists")
	i.run("k get certificaterequest/web-2; is certificate/web 'status.conditions[*].type' 'Ready Issuing'")
	i.run(undo, "complete  secret/login")
	i.run("gone certificaterequest/web-2; k get certificaterequest/web-{1,3}; is certificate/web 'status.conditions[*].type' Ready")
	i.run(undo, "Nothing to undo")
	issue("Renewing")
	i.fails(undo, "about to replace its key, because certificate/web is Issuing")
	i.run("is certificate/web 'status.conditions[*].type' 'Ready Issuing'")
}

// outlastsGenerator has a controller that answers each edit of its resource with a new password, and notes a checksum beside it.
func (i incident) outlastsGenerator() {
	generate := func(password string) string {
		return `secret db-operator ` + password + ` "annotations: {sum: ` + password + `}, $(owner ship/argo 'controller: true')"` + "\n"
	}
	i.run(generate("AAAA"))
	undo := i.undo()
	i.run("k label ship/argo bad=label\n" + generate("BBBB"))
	i.run(undo+"; is secret/login data.password BBBB", "brings back the earlier ones", "~applied again") // it has not reacted

	undo = i.undo()
	i.run("k label ship/argo bad=label\n" + generate("CCCC"))
	proxy, _ := i.after("argo", 1, generate("DDDD"))
	i.run(undo+proxy+"; is secret/login data.password BBBB; is secret/login metadata.annotations.sum BBBB", "applied again")
}

// linksAtOnce: a controller may give up on a Secret that its new resource does not own, so that must not wait for other objects.
func (i incident) linksAtOnce() {
	i.run(`secret db-operator AAAA "$(owner ship/argo 'controller: true')"
		put kubectl '{apiVersion: test.keelson.io/v1, kind: Ship, metadata: {name: zephyr}, spec: {masts: 1}}'`)
	i.run("k delete ships --all --cascade=foreground")
	proxy, _ := i.after("ships", 2, "gone ship/zephyr || is secret/login 'metadata.ownerReferences[0].name' argo")
	i.run("keelson undelete ships -n $NS --apply" + proxy)
}
