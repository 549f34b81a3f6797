package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// task prepares a new namespace, and returns how long kubectl takes in it.
type task func(a *apiServer, ctx context.Context, namespace string) (time.Duration, error)

// measureTasks returns the median duration of each task.
func measureTasks(ctx context.Context, a *apiServer, s settings) (cells []string, err error) {
	group, ctx := errgroup.WithContext(ctx)
	ctx, done := context.WithCancel(ctx)
	defer done()
	group.Go(func() error {
		// At the default of 20 requests a second, the rate limit would be all that is measured.
		return a.serve(ctx, "kube-controller-manager", "--kubeconfig="+a.path("kubeconfig"), "--secure-port=0", "--leader-elect=false",
			"--controllers=namespace,serviceaccount,deployment,replicaset", "--kube-api-qps=1000", "--kube-api-burst=1000")
	})
	group.Go(func() error {
		for i, task := range []task{(*apiServer).apply, (*apiServer).deleteNamespace, (*apiServer).deploy} {
			var all []time.Duration
			for round := range s.rounds {
				namespace := fmt.Sprintf("%s-%d-%d", a.namespace, i, round)
				if err := a.createNamespace(ctx, namespace); err != nil {
					return err
				}
				took, err := task(a, ctx, namespace)
				if err != nil {
					return err
				}
				all = append(all, took)
			}
			cells = append(cells, fmt.Sprintf("%.1f s", percentile(all, 50).Seconds()))
		}
		done()
		return nil
	})
	err = group.Wait()
	return cells, err
}

// createNamespace returns when the controllers have set the namespace up, and kubectl has
// filled its discovery cache.
func (a *apiServer) createNamespace(ctx context.Context, namespace string) error {
	if err := a.create(ctx, "/api/v1/namespaces", namespace); err != nil {
		return err
	}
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

func (a *apiServer) deleteNamespace(ctx context.Context, namespace string) (time.Duration, error) {
	var creates errgroup.Group
	creates.SetLimit(8)
	for i := range 1000 {
		creates.Go(func() error {
			_, err := a.call(ctx, http.MethodPost, "/api/v1/namespaces/"+namespace+"/configmaps", configMap(i))
			return err
		})
	}
	if err := creates.Wait(); err != nil {
		return 0, err
	}
	took, err := a.timeKubectl(ctx, namespace, "", "delete namespace "+namespace)
	if err != nil {
		return 0, err
	}
	return took, a.expectConfigMaps(ctx, namespace, 0)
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
	events, err := a.open(ctx, http.MethodGet, pods+"?watch=true&resourceVersion=0", "")
	if err != nil {
		return 0, err
	}
	group.Go(func() error {
		defer events.Close()
		for decoder := json.NewDecoder(events); ; {
			var event struct {
				Type   string
				Object object
			}
			if err := decoder.Decode(&event); err != nil {
				return unlessDone(ctx, err)
			}
			if event.Type == "ADDED" {
				group.Go(func() error { return unlessDone(ctx, a.startPod(ctx, pods, event.Object.Metadata.Name)) })
			}
		}
	})
	group.Go(func() (err error) {
		defer done()
		took, err = a.timeKubectl(ctx, namespace, "", "create deployment web --image=web --replicas=100", "rollout status deployment/web")
		return err
	})
	err = group.Wait()
	return took, err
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
