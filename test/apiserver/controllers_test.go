package apiserver

import (
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// This file starts cert-manager and Reloader, and observes their work. undo_controllers_test.go has the incidents.

const (
	// rounds is how often each incident is played, because its outcome depends on races.
	rounds = 10
	// quiet is how long a result must last. The controllers react within a fraction of that.
	quiet = 5 * time.Second
	// pollInterval keeps the polls of all rounds from slowing down the controllers.
	pollInterval = 200 * time.Millisecond

	ownedSecrets   = "--enable-certificate-owner-ref=true"
	unownedSecrets = "--enable-certificate-owner-ref=false"
)

var (
	certManagerAPI = schema.GroupVersion{Group: "cert-manager.io", Version: "v1"}
	appsAPI        = schema.GroupVersion{Group: "apps", Version: "v1"}
	coreAPI        = schema.GroupVersion{Version: "v1"}
	apiOf          = map[string]schema.GroupVersion{
		"certificates": certManagerAPI, "certificaterequests": certManagerAPI, "issuers": certManagerAPI,
		"deployments": appsAPI, "statefulsets": appsAPI, "configmaps": coreAPI, "secrets": coreAPI,
	}
)

// controllerFile returns a file that make controllers has built.
func (i incident) controllerFile(name string) string {
	dir := os.Getenv("KEELSON_CONTROLLERS_BIN")
	if dir == "" {
		i.t.Fatal("KEELSON_CONTROLLERS_BIN is not set: run make test-controllers or make test-flux")
	}
	return filepath.Join(dir, name)
}

func (i incident) startController(name string, flags ...string) *harness.Process {
	command := append([]string{"HOME=" + i.dir, "KUBECONFIG=" + i.kubeconfig, i.controllerFile(name)}, flags...)
	p := harness.StartProcess(i.t, i.dir, name, "env", command...)
	i.t.Cleanup(func() {
		if i.t.Failed() {
			i.t.Logf("end of the log of %s:\n%s", name, p.LogTail(10))
		}
	})
	return p
}

func (i incident) defineCertManager() {
	i.kubectl(i.t, "", "create", "-f", i.controllerFile("crds"))
	i.await("k get certificates,certificaterequests,issuers")
}

// startCertManager takes ownedSecrets or unownedSecrets.
func (i incident) startCertManager(secrets string) *harness.Process {
	return i.startController("cert-manager", "--kubeconfig="+i.kubeconfig, secrets)
}

// startReloader returns once Reloader reacts: it ignores the changes from before its first list.
func (i incident) startReloader() {
	addresses, err := net.InterfaceAddrs()
	testaid.Must(i.t, err)
	if !slices.ContainsFunc(addresses, func(a net.Addr) bool { return a.String() == "192.0.2.2/24" }) {
		i.t.Fatal("Reloader listens on all addresses: run make test-controllers as root, which uses the network of .ci/isolated")
	}
	i.startController("Reloader")
	i.run(`k create ns $NS; k create secret generic login
		apply "$(settings good)" "$(reloaded Deployment good 'configMapRef: {name: settings}}, {secretRef: {name: login}')"`)
	i.await(`edit kubectl cm/settings "data: {mode: m$RANDOM}"; edit kubectl secret/login "stringData: {password: p$RANDOM}"
		field deploy/web 'spec.template.spec.containers[0].env[*].name' | grep _CONFIGMAP | grep _SECRET`)
}

// playRounds plays all rounds of an incident at once, each in a new namespace.
func (i incident) playRounds(play func(i incident, round int)) {
	var running sync.WaitGroup
	var failed atomic.Int64
	for round := range rounds {
		running.Go(func() {
			passed := i.t.Run(fmt.Sprint(round), func(t *testing.T) {
				i := incident{i.cluster, t, fmt.Sprint(i.namespace, "-", round)}
				i.run("k create ns $NS")
				play(i, round)
			})
			if !passed {
				failed.Add(1)
			}
		})
	}
	running.Wait()
	if failed.Load() > 0 {
		i.t.Errorf("%s: %d of %d rounds failed", i.namespace, failed.Load(), rounds)
	}
}

// object returns an object of the namespace, or nil. It costs much less than a run of kubectl.
func (i incident) object(resource, name string) fields {
	i.t.Helper()
	o, err := i.dynamic.Resource(apiOf[resource].WithResource(resource)).Namespace(i.namespace).Get(i.t.Context(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	testaid.Must(i.t, err)
	return o.Object
}

// until is harness.Eventually with fewer polls, and a shorter wait for an incident that has gone wrong.
func (i incident) until(what string, condition func() bool) {
	i.t.Helper()
	for deadline := time.Now().Add(patience / 2); !condition(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			i.t.Fatalf("timed out: %s", what)
		}
	}
}

// stays fails the test unless observe returns one of the wanted values, both now and throughout the quiet period.
func (i incident) stays(observe func() string, want ...string) {
	i.t.Helper()
	for start := time.Now(); ; time.Sleep(pollInterval) {
		elapsed, got := time.Since(start), observe()
		if !slices.Contains(want, got) {
			i.t.Fatalf("after %.1f s: got %s, want %s", elapsed.Seconds(), got, strings.Join(want, " or "))
		}
		if elapsed > quiet {
			return
		}
	}
}

// moment returns the flag that goes back to now. No write of the namespace shares its second.
func (i incident) moment() string {
	i.nextSecond()
	at := i.nextSecond()
	i.nextSecond()
	return " --at=" + at.Format(time.RFC3339)
}

// conditionOf returns a condition of an object's status, or nil.
func conditionOf(object fields, kind string) fields {
	for _, condition := range nested.List(object, "status", "conditions") {
		if nested.String(condition, "type") == kind {
			return nested.Map(condition)
		}
	}
	return nil
}

// awaitIssued waits until cert-manager has nothing left to do for some Certificates.
func (i incident) awaitIssued(names ...string) {
	i.t.Helper()
	for _, name := range names {
		i.until("the certificate "+name+" is ready, and no issuance is in progress", func() bool {
			certificate := i.object("certificates", name)
			ready := conditionOf(certificate, "Ready")
			current := ready["observedGeneration"] == nested.Map(certificate, "metadata")["generation"]
			busy := conditionOf(certificate, "Issuing") != nil || nested.String(certificate, "status", "nextPrivateKeySecretName") != ""
			return ready["status"] == "True" && current && !busy
		})
	}
}

// awaitSecondKey waits until cert-manager has replaced the key of a Certificate, and returns the new one.
func (i incident) awaitSecondKey(name, first string) string {
	i.t.Helper()
	i.until("the certificate "+name+" has its second revision", func() bool {
		return nested.Get[int64](i.object("certificates", name), "status", "revision") == 2
	})
	i.awaitIssued(name)
	second := i.keysOf(name)
	if second == first {
		i.t.Fatal("cert-manager has issued a certificate for the same key")
	}
	return second
}

// keysOf returns a checksum of the private key in each Secret.
func (i incident) keysOf(names ...string) string {
	i.t.Helper()
	var keys []string
	for _, name := range names {
		key := nested.String(i.object("secrets", name), "data", "tls.key")
		if key == "" {
			keys = append(keys, name+"=none")
			continue
		}
		keys = append(keys, fmt.Sprintf("%s=%.4x", name, sha256.Sum256([]byte(key))))
	}
	return strings.Join(keys, " ")
}

// keysStay checks the keys during the quiet period, and again when cert-manager has accepted them.
func (i incident) keysStay(names []string, want ...string) {
	i.t.Helper()
	i.stays(func() string { return i.keysOf(names...) }, want...)
	i.awaitIssued(names...)
	if got := i.keysOf(names...); !slices.Contains(want, got) {
		i.t.Fatalf("when cert-manager has finished: got %s, want %s", got, strings.Join(want, " or "))
	}
}

// container returns the only container of the workload web.
func (i incident) container(resource string) fields {
	i.t.Helper()
	for _, container := range nested.List(i.object(resource, "web"), "spec", "template", "spec", "containers") {
		return nested.Map(container)
	}
	return nil
}

// reloadMark returns the value of the variable with which Reloader has restarted the workload web, or "".
func (i incident) reloadMark(resource string) string {
	i.t.Helper()
	for _, variable := range nested.List(i.container(resource), "env") {
		if strings.HasPrefix(nested.String(variable, "name"), "STAKATER_") {
			return nested.String(variable, "value")
		}
	}
	return ""
}
