package apiserver

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// rescuer is a command that brings back what has been deleted.
type rescuer string

const (
	byUndo     rescuer = "undo"
	byUndelete rescuer = "undelete"
)

// TestUndoControllers plays incidents beside the real cert-manager and Reloader, which react to each step of an undo.
// It judges by the cluster's state and the exit code, never by the wording of the output.
func TestUndoControllers(t *testing.T) {
	tier.Scheduled(t, "controllers")
	c := startOn(t, harness.StartServer(t, harness.Keelson, "--history-retention=1h"))
	incident{c, t, "default"}.defineCertManager() // the garbage collector would take 30 s to notice later definitions
	c.startControllers(t)
	for _, tt := range []struct {
		name     string
		secrets  string // the flag for cert-manager, if it runs
		reloader bool
		play     func(incident)
	}{
		{name: "namespace-undo", secrets: unownedSecrets, play: byUndo.deletedAuthority},
		{name: "namespace-undelete", secrets: unownedSecrets, play: byUndelete.deletedAuthority},
		{name: "slow-issuer-undo", secrets: unownedSecrets, play: byUndo.pendingKey},
		{name: "slow-issuer-undelete", secrets: unownedSecrets, play: byUndelete.pendingKey},
		{name: "fast-issuer-undo", secrets: unownedSecrets, play: byUndo.replacedKey},
		{name: "fast-issuer-undelete", secrets: unownedSecrets, play: byUndelete.replacedKey},
		{name: "wrong-edit", secrets: unownedSecrets, play: incident.editedCertificate},
		{name: "bad-rollout", reloader: true, play: incident.badRollout},
		{name: "renewal", secrets: unownedSecrets, reloader: true, play: incident.renewedCertificate},
		// These come last, because cert-manager also adds owners to the Secrets of the earlier incidents.
		{name: "owned-namespace-undo", secrets: ownedSecrets, play: byUndo.deletedAuthority},
		{name: "owned-namespace-undelete", secrets: ownedSecrets, play: byUndelete.deletedAuthority},
	} {
		t.Run(tt.name, func(t *testing.T) {
			i := incident{c, t, tt.name}
			if tt.secrets != "" {
				i.startCertManager(tt.secrets)
			}
			if tt.reloader {
				i.startReloader()
			}
			tt.play(i)
		})
	}
}

// attempt runs a command of keelson, logs its output, and reports whether it has exited with 0.
func (i incident) attempt(command string) (string, bool) {
	i.t.Helper()
	out, err := i.shell(i.t, i.script(command))
	if err != nil {
		i.t.Logf("%s\n%s%v", command, out, err)
		return out, false
	}
	i.t.Logf("%s\n%s", command, out)
	return out, true
}

// succeeds runs a command that must exit with 0.
func (i incident) succeeds(command string) {
	i.t.Helper()
	if _, ok := i.attempt(command); !ok {
		i.t.Fatalf("the exit code is not 0: %s", command)
	}
}

// issue creates a CA and its leaves, and returns the names of all Certificates.
func (i incident) issue(leaves ...string) []string {
	i.t.Helper()
	i.run("authority")
	i.awaitIssuer("True")
	i.run(`apply "$(leaf ` + strings.Join(leaves, `)" "$(leaf `) + `)"`)
	names := append([]string{"ca"}, leaves...)
	i.awaitIssued(names...)
	return names
}

func (i incident) awaitIssuer(ready string) {
	i.t.Helper()
	i.until("the issuer has Ready="+ready, func() bool { return conditionOf(i.object("issuers", "ca"), "Ready")["status"] == ready })
}

// deletedAuthority deletes a namespace with a CA. Kubernetes empties it in a random order, and if a Secret goes before its
// Certificate, cert-manager begins an issuance. Every second round forces that order.
func (by rescuer) deletedAuthority(i incident) {
	var forced, begun atomic.Int64
	i.playRounds(func(i incident, round int) {
		names := i.issue("web", "api", "mail")
		keys, at := i.keysOf(names...), i.moment()
		testaid.Must(i.t, i.client.CoreV1().Namespaces().Delete(i.t.Context(), i.namespace, metav1.DeleteOptions{}))
		if round%2 == 0 {
			forced.Add(1)
			if i.deleteSecretsFirst() {
				begun.Add(1)
			}
		}
		i.run("kubectl wait --for=delete ns/$NS --timeout=" + patience.String())
		if by == byUndo {
			i.succeeds("keelson undo -n $NS --yes" + at)
		} else {
			i.succeeds("keelson undelete ns/$NS --apply")
		}
		i.keysStay(names, keys)
	})
	if forced.Load() > 0 && begun.Load() == 0 {
		i.t.Error("in no round did cert-manager begin an issuance before the Certificate was deleted")
	}
}

// deleteSecretsFirst makes the request of the namespace controller, which waits five seconds before it begins.
// It reports whether cert-manager has reacted before the CA's Certificate went too.
func (i incident) deleteSecretsFirst() (issuing bool) {
	testaid.Must(i.t, i.client.CoreV1().Secrets(i.namespace).DeleteCollection(i.t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	i.until("the CA's Certificate is being issued, or is gone", func() bool {
		certificate := i.object("certificates", "ca")
		issuing = conditionOf(certificate, "Issuing")["status"] == "True"
		return issuing || certificate == nil
	})
	return issuing
}

// pendingKey deletes a Secret while its issuer cannot answer. The answer must not replace the restored key.
func (by rescuer) pendingKey(i incident) {
	i.playRounds(func(i incident, _ int) {
		i.issue("web")
		i.run(`apply "$(issuer ca 'ca: {secretName: missing}')"`)
		i.awaitIssuer("False")
		key, at := i.keysOf("web"), i.moment()
		i.run("k delete secret/web")
		i.until("the request is pending", func() bool {
			return conditionOf(i.object("certificaterequests", "web-2"), "Ready")["reason"] == "Pending"
		})
		i.recoverKey(by.secretCommand(at), key)
		i.run(`apply "$(issuer ca 'ca: {secretName: ca}')"`)
		i.awaitIssuer("True")
		i.keysStay([]string{"web"}, key)
	})
}

// replacedKey deletes a Secret, which cert-manager replaces at once.
func (by rescuer) replacedKey(i incident) {
	i.playRounds(func(i incident, _ int) {
		i.issue("web")
		key, at := i.keysOf("web"), i.moment()
		i.run("k delete secret/web")
		i.awaitSecondKey("web", key)
		i.recoverKey(by.secretCommand(at), key)
		i.keysStay([]string{"web"}, key)
	})
}

func (by rescuer) secretCommand(at string) string {
	if by == byUndo {
		return "keelson undo secret/web -n $NS --yes" + at
	}
	return "keelson undelete secret/web -n $NS --apply"
}

// recoverKey acts like a person who wants the key of the Secret web back: it runs a command, and then the undo that the output
// advises, or without advice, the same command again. The third command at the latest must exit with 0 and leave the key.
func (i incident) recoverKey(command, key string) {
	i.t.Helper()
	for range 3 {
		out, ok := i.attempt(command)
		if ok && i.keysOf("web") == key {
			return
		}
		if advised := advisedUndo(out); advised != "" {
			command = advised
		}
	}
	i.t.Fatalf("none of three commands has exited with 0 and the key back: got %s, want %s", i.keysOf("web"), key)
}

// advisedUndo returns the last undo command in an output, or "". The command that undoes the undo is no advice.
func advisedUndo(out string) (command string) {
	for _, printed := range regexp.MustCompile(`keelson undo (\S+ )*-.*`).FindAllString(out, -1) {
		if !strings.Contains(printed, "keelson-undo") {
			command = strings.NewReplacer(" --dry-run", "", " --yes", "").Replace(printed) + " --yes"
		}
	}
	return command
}

// editedCertificate takes back an edit for which cert-manager has issued a second key. The undo must not cause a third.
func (i incident) editedCertificate() {
	i.playRounds(func(i incident, _ int) {
		spec := func() string { return fmt.Sprint(i.object("certificates", "web")["spec"]) }
		i.issue("web")
		first, good, at := i.keysOf("web"), spec(), i.moment()
		i.run(`apply "$(leaf web typo)"`)
		second := i.awaitSecondKey("web", first)
		i.succeeds("keelson undo -n $NS --yes" + at)
		i.keysStay([]string{"web"}, first, second)
		if got := spec(); got != good {
			i.t.Errorf("the spec is %s, want %s", got, good)
		}
	})
}

// badRollout takes back a ConfigMap and an image. Reloader reacts to the first step by writing to the container of the second.
// In every second round, further ConfigMaps lie between the two steps, so that even a busy Reloader comes in time.
func (i incident) badRollout() {
	i.playRounds(func(i incident, round int) {
		others := round % 2 * 15
		state := func() string {
			return fmt.Sprint(nested.String(i.object("configmaps", "settings"), "data", "mode"), " ", i.container("deployments")["image"])
		}
		i.run(fmt.Sprint("rollout good ", others))
		i.awaitObserved()
		undo := "keelson undo -n $NS --yes" + i.moment()
		i.run(fmt.Sprint("rollout bad ", others))
		i.until("Reloader restarts the Deployment", func() bool { return i.reloadMark("deployments") != "" })
		badMark := i.reloadMark("deployments")

		i.succeeds(undo)
		i.stays(state, "good web:good")
		i.until("the Deployment has lost the mark of the bad ConfigMap", func() bool { return i.reloadMark("deployments") != badMark })
		i.awaitObserved()

		const versions = `k get cm,deploy -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid} {.metadata.generation}{"\n"}{end}'
			k get cm -o jsonpath='{.items[*].metadata.resourceVersion}'`
		before := i.run(versions)
		i.succeeds(undo)
		if after := i.run(versions); after != before {
			i.t.Errorf("the second run has changed\n%s\nto\n%s", before, after)
		}
		if got := state(); got != "good web:good" {
			i.t.Errorf("after the second run: got %s", got)
		}
	})
}

// awaitObserved waits until the controller of the Deployment web has caught up with it.
func (i incident) awaitObserved() {
	i.t.Helper()
	i.until("the Deployment's controller has seen its spec", func() bool {
		web := i.object("deployments", "web")
		return nested.Get[int64](web, "status", "observedGeneration") == nested.Get[int64](web, "metadata", "generation")
	})
}

// renewedCertificate takes back an edit that has nothing to do with a renewal, or with the restart that the renewal has caused.
func (i incident) renewedCertificate() {
	i.playRounds(func(i incident, _ int) {
		others := func() string {
			web := nested.Map(i.object("statefulsets", "web"), "metadata")
			return fmt.Sprintf("%s, StatefulSet %v at generation %v", i.keysOf("web"), web["uid"], web["generation"])
		}
		i.issue("web")
		i.run(`apply "$(settings good)" "$(reloaded StatefulSet good 'secretRef: {name: web}')"`)
		first, at := i.keysOf("web"), i.moment()
		i.run("renew web")
		i.awaitSecondKey("web", first)
		i.until("Reloader restarts the StatefulSet", func() bool { return i.reloadMark("statefulsets") != "" })
		i.run(`apply "$(settings bad)"`)
		before := others()
		i.succeeds("keelson undo -n $NS --yes" + at)
		i.run(repaired)
		i.stays(others, before)
	})
}
