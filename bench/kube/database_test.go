package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestDatabaseOutageFailsNoCommand: PostgreSQL crashes during a commit, and is away for 20 s. Commands that begin before or
// during that all succeed, and each change is stored once.
func TestDatabaseOutageFailsNoCommand(t *testing.T) {
	tier.Scheduled(t, "failovers")
	faults := systems.DatabaseFaults()
	outage := faults[slices.IndexFunc(faults, func(f systems.Fault) bool { return f.Name == "outage" })]
	found, err := systems.Find([]string{"keelson-pg"})
	must(t, err)
	dir := harness.TempDir(t)
	must(t, os.Chmod(dir, 0o711)) // the database runs as another user
	server, err := outage.Start(t.Context(), found[0], harness.KeelsonBinary(t), dir)
	must(t, err)
	t.Cleanup(server.Kill)
	ctx, api := startOnHealthyNode(t, server, false)
	d := &deployer{apiServer: api, kubectl: harness.Tool(t, "kubectl")}
	starting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	must(t, retry(starting, func() error {
		objects := []string{manifest("patched", "0"), manifest("applied", "0"), manifest("deleted", "0")}
		_, err := d.output(ctx, strings.Join(objects, "---\n"), d.kubectl, "apply", "-f", "-")
		return err
	}))

	var running sync.WaitGroup
	defer running.Wait()
	playing, played := context.WithCancel(ctx)
	defer played()
	patches := 0
	running.Go(func() {
		for ; playing.Err() == nil; patches++ {
			if err := d.patch(ctx, patches+1); err != nil {
				t.Errorf("the patch in flight: %v", err)
				return
			}
		}
	})
	const event = "{apiVersion: v1, kind: Event, metadata: {name: e}, involvedObject: {namespace: default}}" // needs a new lease
	for _, c := range []struct {
		after          time.Duration
		command, input string
	}{
		{0, "create configmap early", ""},
		{2 * time.Second, "create -f -", event},
		{3 * time.Second, "apply -f -", manifest("applied", "1")},
		{4 * time.Second, "get configmaps", ""},
		{9 * time.Second, "delete deployment deleted", ""},
		{10 * time.Second, "label configmap applied-0 a=b", ""},
		{12 * time.Second, "create configmap late", ""},
		{13 * time.Second, "get deployments", ""},
	} {
		running.Go(func() {
			systems.Sleep(ctx, c.after)
			began := time.Now()
			if _, err := d.output(ctx, c.input, d.kubectl, strings.Fields(c.command)...); err != nil {
				t.Errorf("kubectl %s: %v", c.command, err)
			}
			t.Logf("kubectl %s took %v", c.command, time.Since(began).Round(time.Second))
		})
	}
	err = outage.Play(ctx, server, outage.Lasts)
	played()
	running.Wait()
	must(t, errors.Join(context.Cause(ctx), err))
	got, err := d.output(ctx, "", d.kubectl, "get", "deployment", "patched", "-o", "jsonpath={.metadata.generation}")
	if err != nil || got != fmt.Sprint(patches+1) {
		t.Errorf("after %d patches, the generation is %s: %v", patches, got, err)
	}
	_, err = d.call(ctx, http.MethodGet, configMaps+"/applied-1", "")
	must(t, err)
}
