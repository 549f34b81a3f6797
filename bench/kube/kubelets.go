package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/bench/internal/systems"
)

const (
	podsPerNode = 30
	podLifetime = 6 * time.Hour

	nodesPath  = "/api/v1/nodes"
	podsPath   = "/api/v1/namespaces/default/pods"
	eventsPath = "/api/v1/namespaces/default/events"
)

// simulateNodes sends the writes of n kubelets and of the controllers that replace their pods, until ctx ends.
// It returns when all pods exist. Each has an Event, which is more than an hour of replacements would leave.
func (p *controlPlane) simulateNodes(ctx context.Context, n int) error {
	node := func(i int) string { return fmt.Sprint("node-", i%n) }
	pod := func(i int) string { return fmt.Sprint("app-", i) }
	if err := inParallel(ctx, n, func(i int) error { return p.api.registerNode(ctx, node(i)) }); err != nil {
		return err
	}
	p.repeat(ctx, 10*time.Second/time.Duration(n), func(i int) error {
		_, err := p.api.call(ctx, http.MethodPatch, leasesIn("kube-node-lease")+"/"+node(i), fmt.Sprintf(leaseRenewal, microTime()))
		return err
	})
	p.repeat(ctx, 5*time.Minute/time.Duration(n), func(i int) error { return p.api.reportNode(ctx, node(i)) })
	pods := n * podsPerNode
	if err := inParallel(ctx, pods, func(i int) error { return p.api.runPod(ctx, pod(i), node(i), "Started") }); err != nil {
		return err
	}
	p.repeat(ctx, podLifetime/time.Duration(pods), func(i int) error {
		if _, err := p.api.call(ctx, http.MethodDelete, podsPath+"/"+pod(i), `{"gracePeriodSeconds": 0}`); err != nil {
			return err
		}
		return p.api.runPod(ctx, pod(pods+i), node(i), "Scheduled", "Pulled", "Created", "Started")
	})
	return nil
}

// repeat calls step at a fixed rate until ctx ends. A slow step does not delay the next.
func (p *controlPlane) repeat(ctx context.Context, every time.Duration, step func(i int) error) {
	p.running.Go(func() {
		began := time.Now()
		for i := 0; ctx.Err() == nil; i++ {
			p.running.Go(func() {
				if err := step(i); err != nil {
					p.missed.CompareAndSwap(nil, &err)
				}
			})
			systems.Sleep(ctx, time.Until(began.Add(time.Duration(i+1)*every)))
		}
	})
}

func inParallel(ctx context.Context, n int, step func(i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		group.Go(func() error { return step(i) })
	}
	return group.Wait()
}

func (a *apiServer) registerNode(ctx context.Context, name string) error {
	if err := a.create(ctx, nodesPath, name); err != nil {
		return err
	}
	if err := a.create(ctx, leasesIn("kube-node-lease"), name); err != nil {
		return err
	}
	return a.reportNode(ctx, name)
}

// reportNode writes a node's status, most of which is its list of images.
func (a *apiServer) reportNode(ctx context.Context, name string) error {
	var images []string
	for i := range podsPerNode {
		images = append(images, fmt.Sprintf(`{"names": [%q, "example.com/team/app-%d:1.2.3"], "sizeBytes": 123456789}`, imageID(i), i))
	}
	status := fmt.Sprintf(`{"status": {"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": %q}], "images": [%s]}}`,
		microTime(), strings.Join(images, ","))
	_, err := a.call(ctx, http.MethodPatch, nodesPath+"/"+name+"/status", status)
	return err
}

func imageID(app int) string {
	return fmt.Sprintf("example.com/team/app-%d@sha256:%x", app, sha256.Sum256(fmt.Append(nil, app)))
}

// runPod creates a pod with two containers on a node, reports that it runs, and records an Event for each reason.
func (a *apiServer) runPod(ctx context.Context, name, node string, reasons ...string) error {
	const (
		container = `{"name": %q, "image": %q, "ports": [{"containerPort": 8080}],
			"env": [{"name": "INSTANCE", "value": %q}, {"name": "LOG_LEVEL", "value": "info"}],
			"resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
			"readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}}, "livenessProbe": {"httpGet": {"path": "/live", "port": 8080}}}`
		running = `{"name": %q, "image": %[2]q, "imageID": %[2]q, "containerID": "containerd://%x", "ready": true, "started": true,
			"restartCount": 0, "state": {"running": {"startedAt": %q}}}`
	)
	var containers, statuses, conditions []string
	for i, role := range []string{"app", "proxy"} {
		containers = append(containers, fmt.Sprintf(container, role, imageID(i), rand.Text()))
		statuses = append(statuses, fmt.Sprintf(running, role, imageID(i), sha256.Sum256([]byte(name+role)), microTime()))
	}
	for _, kind := range []string{"PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"} {
		conditions = append(conditions, fmt.Sprintf(`{"type": %q, "status": "True", "lastTransitionTime": %q}`, kind, microTime()))
	}
	pod := fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"app": "app"}}, "spec": {"nodeName": %q, "containers": [%s]}}`,
		name, node, strings.Join(containers, ","))
	if _, err := a.call(ctx, http.MethodPost, podsPath, pod); err != nil {
		return err
	}
	status := fmt.Sprintf(`{"status": {"phase": "Running", "conditions": [%s], "containerStatuses": [%s]}}`,
		strings.Join(conditions, ","), strings.Join(statuses, ","))
	if _, err := a.call(ctx, http.MethodPatch, podsPath+"/"+name+"/status", status); err != nil {
		return err
	}
	for _, reason := range reasons {
		event := fmt.Sprintf(`{"metadata": {"generateName": "%[1]s."}, "involvedObject": {"kind": "Pod", "namespace": "default", "name": %[1]q},
			"reason": %[2]q, "message": "%[2]s container app", "source": {"component": "kubelet", "host": %[3]q}}`, name, reason, node)
		if _, err := a.call(ctx, http.MethodPost, eventsPath, event); err != nil {
			return err
		}
	}
	return nil
}
