package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// measureTasks returns the seconds that each task takes.
func measureTasks(ctx context.Context, a *apiServer, _ settings) ([]float64, error) {
	if err := a.awaitNamespace(ctx, a.namespace); err != nil {
		return nil, err
	}
	applied, err := a.apply(ctx, a.namespace)
	if err != nil {
		return nil, err
	}
	deployed, err := a.deploy(ctx, a.namespace)
	return []float64{applied.Seconds(), deployed.Seconds()}, err
}

// awaitNamespace returns when the controllers have set the namespace up, and kubectl has
// filled its discovery cache.
func (a *apiServer) awaitNamespace(ctx context.Context, namespace string) error {
	return retry(ctx, func() error { return a.run(ctx, "", "kubectl", "-n", namespace, "get", "serviceaccount", "default") })
}

// timeKubectl returns how long the commands take, one after the other.
func (a *apiServer) timeKubectl(ctx context.Context, namespace, input string, commands ...string) (time.Duration, error) {
	began := time.Now()
	for _, command := range commands {
		if err := a.run(ctx, input, "kubectl", append(strings.Fields(command), "-n", namespace)...); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}

func configMap(i int) string {
	return fmt.Sprintf(`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c%d"}, "data": {"text": %q}}`, i, strings.Repeat("x", 1024))
}

func (a *apiServer) apply(ctx context.Context, namespace string) (time.Duration, error) {
	const objects = 200
	var manifest strings.Builder
	for i := range objects {
		manifest.WriteString(configMap(i))
	}
	took, err := a.timeKubectl(ctx, namespace, manifest.String(), "apply -f -")
	if err != nil {
		return 0, err
	}
	return took, a.expectConfigMaps(ctx, namespace, objects)
}

func (a *apiServer) expectConfigMaps(ctx context.Context, namespace string, want int) error {
	list, err := a.call(ctx, http.MethodGet, "/api/v1/namespaces/"+namespace+"/configmaps", "")
	if err == nil && len(list.Items) != want {
		err = fmt.Errorf("%s has %d ConfigMaps, not %d", namespace, len(list.Items), want)
	}
	return err
}

func (a *apiServer) deploy(ctx context.Context, namespace string) (took time.Duration, err error) {
	group, ctx := errgroup.WithContext(ctx)
	ctx, done := context.WithCancel(ctx)
	defer done()
	pods := "/api/v1/namespaces/" + namespace + "/pods"
	group.Go(func() error {
		return unlessDone(ctx, a.watchAdded(ctx, pods, func(name string) {
			group.Go(func() error { return unlessDone(ctx, a.startPod(ctx, pods, name)) })
		}))
	})
	group.Go(func() (err error) {
		defer done()
		took, err = a.timeKubectl(ctx, namespace, "", "create deployment web --image=web --replicas=100", "rollout status deployment/web")
		return err
	})
	err = group.Wait()
	return took, err
}

// watchAdded reports each new object of a collection. It resumes the watch, since kube-apiserver
// closes one that falls behind.
func (a *apiServer) watchAdded(ctx context.Context, collection string, added func(name string)) error {
	for version := int64(0); ; {
		events, err := a.open(ctx, http.MethodGet, fmt.Sprint(collection, "?watch=true&resourceVersion=", version), "")
		if err != nil {
			return err
		}
		for decoder := json.NewDecoder(events); err == nil; {
			var event struct {
				Type   string
				Object object
			}
			if err = decoder.Decode(&event); event.Type == "ADDED" {
				added(event.Object.Metadata.Name)
			}
			version = max(event.Object.Metadata.ResourceVersion, version)
		}
		if _ = events.Close(); !errors.Is(err, io.EOF) {
			return err
		}
	}
}

// startPod sends the requests of a scheduler, and of a kubelet whose containers start at once.
func (a *apiServer) startPod(ctx context.Context, pods, name string) error {
	for _, r := range []struct{ method, subresource, body string }{
		{http.MethodPost, "/binding", fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": "node-0"}}`, name)},
		{http.MethodGet, "", ""},
		{http.MethodPatch, "/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`},
	} {
		if _, err := a.call(ctx, r.method, pods+"/"+name+r.subresource, r.body); err != nil {
			return err
		}
	}
	return nil
}
