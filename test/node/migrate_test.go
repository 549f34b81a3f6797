package node

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestMigrate moves a cluster from etcd to keelson, upgrades it, and moves it back. A client writes
// throughout, and a pod keeps running.
func TestMigrate(t *testing.T) {
	tier.Scheduled(t, "node-migrate")
	v := resume(t, "etcd", "", func(v *vm) {
		v.initCluster("apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n", "kubeadm init --config=/etc/kubernetes/kubeadm.yaml")
	})
	const containers = "get pods -o jsonpath={..containerStatuses[?(@.ready==true)].containerID}"
	container := v.kubectl(containers)
	v.install()
	v.run("systemctl start keelson || systemctl stop keelson") // etcd has the port for metrics

	written := v.duringWrites(10*time.Second, func() {
		v.run("keelson migrate --yes & while [ -e /etc/kubernetes/manifests/etcd.yaml ]; do kill -0 $!; sleep 0.2; done; kill -9 $!; ! wait $!")
		v.run("keelson migrate --yes")
	})
	v.serves(written)
	v.run("keelson status")
	v.scale(2)

	v.run("kubeadm upgrade apply $(kubeadm version -o short) --yes --certificate-renewal=false --skip-phases=addon " +
		"--ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration")
	v.kubectl("create configmap upgraded")
	v.run("keelson get -n default configmap/upgraded; test ! -e /etc/kubernetes/manifests/etcd.yaml")

	// kubeadm writes the guard into each new manifest. A year later, etcd's certificate has expired.
	v.run("grep keelson-has-this-cluster /etc/kubernetes/manifests/kube-apiserver.yaml")
	v.run(`rm /etc/kubernetes/pki/etcd/server.*
		{ printf 'apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\ncertificateValidityPeriod: 1s\n'; cat /root/offline.yaml; } >/root/aged.yaml
		kubeadm init phase certs etcd-server --config=/root/aged.yaml
		advice=$(keelson migrate --back --yes 2>&1 | grep 'kubeadm certs renew')
		eval "$advice"`)

	written = append(written, v.duringWrites(10*time.Second, func() { v.run("set -o pipefail; keelson migrate --back --yes 2>&1 | tee /root/back.log") })...)
	v.run("! systemctl is-active keelson")
	v.run("! grep 'cannot check' /root/back.log")
	v.serves(written)
	v.scale(3)
	if now := v.kubectl(containers); container == "" || !strings.Contains(now, container) {
		t.Errorf("the container %q has not kept running: %s", container, now)
	}
}
