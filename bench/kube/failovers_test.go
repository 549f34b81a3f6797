package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestFailoversFailNoCommand runs kubectl apply and helm upgrade without a pause while the leader fails again and again.
// kube-apiserver's node stays healthy. Nothing is retried, nothing may fail, and each change must be stored exactly once.
// KEELSON_FAILOVERS sets the number of failovers.
func TestFailoversFailNoCommand(t *testing.T) {
	tier.Scheduled(t, "failovers")
	count, helm := 50, os.Getenv("KEELSON_HELM")
	if helm == "" {
		t.Fatal("run make test-failovers, as root")
	}
	if text := os.Getenv("KEELSON_FAILOVERS"); text != "" {
		var err error
		count, err = strconv.Atoi(text)
		must(t, err)
	}
	server := startCluster(t, systems.Failovers()[0])
	ctx, api := startOnHealthyNode(t, server, false)
	d := &deployer{apiServer: api, kubectl: harness.Tool(t, "kubectl"), helm: helm}
	must(t, d.prepare(ctx))
	refusedBefore := d.serverErrors(ctx, t)

	var stopped atomic.Bool
	var fault atomic.Pointer[string]
	var running sync.WaitGroup
	stop := func() {
		stopped.Store(true)
		running.Wait()
	}
	defer stop()
	fault.Store(new("no fault"))
	changes := []func(context.Context, int) error{d.apply, d.upgrade, d.patch}
	done := make([]int, len(changes))
	for i, change := range changes {
		running.Go(func() {
			for ; !stopped.Load(); done[i]++ {
				began := time.Now()
				if err := change(ctx, done[i]+1); err != nil {
					t.Errorf("from %s to %s, during or after %s: %v", clock(began), clock(time.Now()), *fault.Load(), err)
					stopped.Store(true)
				}
			}
		})
	}
	failOver(ctx, t, server, count, func(name string) bool {
		fault.Store(&name)
		return !stopped.Load()
	})
	stop()
	must(t, context.Cause(ctx))
	if t.Failed() {
		t.Fatalf("the end of the nodes' log:\n%s", server.LogTail())
	}
	t.Logf("%d applies, %d upgrades and %d patches", done[0], done[1], done[2])
	if slices.Min(done) < count {
		t.Error("there were fewer changes than failovers")
	}
	if now := d.serverErrors(ctx, t); !slices.Equal(now, refusedBefore) { // client-go and Helm repeat some requests by themselves
		t.Errorf("kube-apiserver has answered with errors:\n%s\nbefore the faults:\n%s", now, refusedBefore)
	}
	d.checkObjects(ctx, t, done[0], done[1], done[2])
	d.checkRevisions(ctx, t, done[1])
}

func clock(at time.Time) string { return at.UTC().Format("15:04:05.000") }

// failOver plays the kinds of failover in turn, until count of them have changed the leader or begin returns false.
func failOver(ctx context.Context, t *testing.T, server *systems.Server, count int, begin func(name string) bool) {
	kinds := systems.Failovers()
	for done, tries := 0, 0; done < count; tries++ {
		kind := kinds[done%len(kinds)]
		if tries >= 2*count+len(kinds) {
			t.Fatalf("only %d of %d faults have changed the leader; the last was %s", done, tries, kind.Name)
		}
		must(t, kind.PlaceLeader(ctx, server))
		systems.Sleep(ctx, time.Second)
		name := fmt.Sprintf("failover %d (%s)", done+1, kind.Name)
		if !begin(name) {
			return
		}
		began := time.Now()
		elected, err := kind.FailOver(ctx, server)
		must(t, errors.Join(context.Cause(ctx), err))
		t.Logf("%s from %s to %s; new leader: %t", name, clock(began), clock(time.Now()), elected)
		if elected {
			done++
		}
	}
}

// deployer makes numbered changes. Without controllers, only they raise the generation of a Deployment.
type deployer struct {
	*apiServer
	kubectl, helm string
}

const (
	deployments = "/apis/apps/v1/namespaces/default/deployments"
	configMaps  = "/api/v1/namespaces/default/configmaps"
)

// manifest has a Deployment that each change updates, and a ConfigMap that it creates.
func manifest(name, change string) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  revisionHistoryLimit: %[2]s
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {containers: [{name: app, image: registry.example.com/app}]}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: %[1]s-%[2]s
`, name, change)
}

// prepare makes change 0 of each kind.
func (d *deployer) prepare(ctx context.Context) error {
	if err := os.MkdirAll(d.path("chart/templates"), 0o700); err != nil {
		return err
	}
	for name, content := range map[string]string{
		"Chart.yaml":         "{apiVersion: v2, name: app, version: 1.0.0}",
		"templates/app.yaml": manifest("upgraded", "{{ .Values.change }}"),
	} {
		if err := os.WriteFile(filepath.Join(d.path("chart"), name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	starting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := retry(starting, func() error {
		_, err := d.call(starting, http.MethodGet, "/api/v1/namespaces/default", "")
		return err
	})
	if err != nil {
		return err
	}
	if _, err := d.output(ctx, manifest("applied", "0")+"---\n"+manifest("patched", "0"), d.kubectl, "apply", "-f", "-"); err != nil {
		return err
	}
	_, err = d.output(ctx, "", d.helm, "install", "app", d.path("chart"), "--set", "change=0")
	return err
}

func (d *deployer) apply(ctx context.Context, n int) error {
	out, err := d.output(ctx, manifest("applied", fmt.Sprint(n)), d.kubectl, "apply", "-f", "-")
	if want := fmt.Sprintf("deployment.apps/applied configured\nconfigmap/applied-%d created\n", n); err == nil && out != want {
		return fmt.Errorf("kubectl printed %q, want %q", out, want)
	}
	return err
}

// upgrade also deletes the ConfigMap of the previous change.
func (d *deployer) upgrade(ctx context.Context, n int) error {
	_, err := d.output(ctx, "", d.helm, "upgrade", "app", d.path("chart"), "--set", fmt.Sprint("change=", n), "--history-max=0")
	return err
}

// patch makes sure that each failover meets a write. The commands spend most of their time starting.
func (d *deployer) patch(ctx context.Context, n int) error {
	systems.Sleep(ctx, 20*time.Millisecond)
	_, err := d.call(ctx, http.MethodPatch, deployments+"/patched", fmt.Sprintf(`{"spec": {"revisionHistoryLimit": %d}}`, n))
	return err
}

func (d *deployer) get(ctx context.Context, t *testing.T, path string) []byte {
	t.Helper()
	body, err := d.open(ctx, http.MethodGet, path, "")
	must(t, err)
	defer body.Close()
	data, err := io.ReadAll(body)
	must(t, err)
	return data
}

var serverError = regexp.MustCompile(`(?m)^apiserver_request_total\{code="(5..|429)".*$`)

// serverErrors returns kube-apiserver's counters of such responses.
func (d *deployer) serverErrors(ctx context.Context, t *testing.T) []string {
	t.Helper()
	metrics := string(d.get(ctx, t, "/metrics"))
	if !strings.Contains(metrics, `apiserver_request_total{code="201"`) {
		t.Fatal("kube-apiserver has no metric apiserver_request_total")
	}
	return serverError.FindAllString(metrics, -1)
}

func (d *deployer) checkObjects(ctx context.Context, t *testing.T, applies, upgrades, patches int) {
	for name, changes := range map[string]int{"applied": applies, "upgraded": upgrades, "patched": patches} {
		var got struct {
			Metadata struct{ Generation int }
			Spec     struct{ RevisionHistoryLimit int }
		}
		must(t, json.Unmarshal(d.get(ctx, t, deployments+"/"+name), &got))
		if got.Spec.RevisionHistoryLimit != changes || got.Metadata.Generation != changes+1 {
			t.Errorf("after %d changes, the Deployment %s is %+v", changes, name, got)
		}
	}
	want := []string{"patched-0", fmt.Sprint("upgraded-", upgrades)}
	for n := range applies + 1 {
		want = append(want, fmt.Sprint("applied-", n))
	}
	slices.Sort(want)
	list, err := d.call(ctx, http.MethodGet, configMaps, "")
	must(t, err)
	var got []string
	for _, item := range list.Items {
		got = append(got, item.Metadata.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the ConfigMaps are %s, want %s", got, want)
	}
}

func (d *deployer) checkRevisions(ctx context.Context, t *testing.T, upgrades int) {
	type revision struct {
		Revision int
		Status   string
	}
	var got, want []revision
	for n := range upgrades {
		want = append(want, revision{n + 1, "superseded"})
	}
	want = append(want, revision{upgrades + 1, "deployed"})
	out, err := d.output(ctx, "", d.helm, "history", "app", "--output=json", fmt.Sprint("--max=", 2*len(want)))
	must(t, err)
	must(t, json.Unmarshal([]byte(out), &got))
	if !slices.Equal(got, want) {
		t.Errorf("after %d upgrades, Helm's revisions are %v", upgrades, got)
	}
}
