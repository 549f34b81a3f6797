package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// storyLength is how long ago the cluster was set up.
const storyLength = 3 * time.Hour

// tellStory writes the cluster's past, and returns the minute in which the incident began.
func tellStory(ctx context.Context, c *cluster) (incident time.Time, err error) {
	put := func(by client, text string) {
		var o map[string]any
		if err = cmp.Or(err, json.Unmarshal([]byte(text), &o)); err == nil {
			err = c.put(ctx, by, o)
		}
	}
	apply := client{"system:serviceaccount:ci:deployer", "kubectl-client-side-apply"}
	apiServer, admin := client{"system:apiserver", "kube-apiserver"}, client{"kubernetes-admin", "kubectl"}
	put(apiServer, namespace("kube-system"))
	put(apiServer, namespace("default"))
	put(apply, namespace("shop"))
	put(apply, namespace("blog"))
	put(apply, deployment("shop", "web", "web:2.4", 6))
	put(apply, deployment("shop", "checkout", "checkout:1.8", 3))
	put(apply, deployment("blog", "site", "site:5.0", 2))
	put(apply, `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "settings"},
		"data": {"CURRENCY": "EUR", "DATABASE": "postgres://db.shop/orders"}}`)
	put(apply, `{"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "shop", "name": "database"},
		"type": "Opaque", "data": {"password": "bWFkZS11cA=="}}`)

	incident = time.Now().Add(-10 * time.Minute).Truncate(time.Minute)
	c.setClock(incident.Add(-9 * time.Minute))
	put(apply, deployment("blog", "site", "site:5.1", 2)) // a harmless change

	c.setClock(incident.Add(2 * time.Second))
	put(apply, deployment("shop", "web", "web:2.4", 1))
	c.setClock(incident.Add(39 * time.Second))
	_, deleteErr := c.delete(ctx, admin, keyOf("configmap", "shop", "settings"))
	c.setClock(incident.Add(55 * time.Second))
	put(client{"system:node:worker-1", "kubelet"}, fmt.Sprintf(`{"apiVersion": "v1", "kind": "Event",
		"metadata": {"namespace": "shop", "name": "web-7d4b9-x2x8k.1"},
		"involvedObject": {"kind": "Pod", "namespace": "shop", "name": "web-7d4b9-x2x8k"}, "type": "Warning", "reason": "Failed",
		"message": "configmap \"settings\" not found", "count": 1, "firstTimestamp": %[1]q, "lastTimestamp": %[1]q}`, c.now().UTC().Format(time.RFC3339)))
	c.setClock(time.Now())
	return incident, cmp.Or(err, deleteErr)
}

func namespace(name string) string {
	return fmt.Sprintf(`{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": %q}, "status": {"phase": "Active"}}`, name)
}

func deployment(namespace, name, image string, replicas int) string {
	return fmt.Sprintf(`{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": %q, "name": %q},
		"spec": {"replicas": %[4]d, "selector": {"matchLabels": {"app": %[2]q}},
			"template": {"metadata": {"labels": {"app": %[2]q}}, "spec": {"containers": [{"name": %[2]q, "image": %[3]q}]}}}}`,
		namespace, name, image, replicas)
}
