package docs

import (
	"testing"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestKubernetesJoinsFirst adds a control plane node whose keelson is empty, and follows the refusal's advice.
// The services are stand-ins with the files and arguments of the real ones.
func TestKubernetesJoinsFirst(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const socket = "unix:///run/keelson/keelson.sock"
	site := docspage.NewSite(t)
	cp1 := newServer(site)
	cp1.Run("keelson token >/etc/keelson/token")
	cp2 := newNode(cp1, 2)
	services := map[string]string{
		"kubelet":       "",
		"k3s":           "server --token=K10abc::server:secret --datastore-endpoint=" + socket,
		"k0scontroller": "controller --token-file=/etc/k0s/token",
	}
	for name, arguments := range services {
		cp2.Write("/etc/systemd/system/"+name+".service", "[Service]\nType=oneshot\nExecStart=/bin/true "+arguments+"\n")
		cp2.Write("/usr/lib/systemd/system/"+name+".service.d/keelson-join.conf", docspage.Read(t, "packaging/systemd/control-plane.conf"))
	}
	cp2.Run("systemctl daemon-reload; systemctl start keelson; systemctl start kubelet k0scontroller") // they do not use keelson yet
	cp2.Write("/etc/k0s/k0s.yaml", "spec: {storage: {etcd: {externalCluster: {endpoints: ['"+socket+"']}}}}")
	cp2.Write("/etc/kubernetes/bootstrap-kubelet.conf", "")
	cp2.Write("/etc/kubernetes/manifests/kube-apiserver.yaml",
		"spec: {containers: [{name: kube-apiserver, command: ['--etcd-servers="+socket+"'], volumeMounts: [{mountPath: /run/keelson}]}]}")
	for name := range services {
		cp2.Run("if systemctl start " + name + "; then exit 1; fi")
		cp2.Until("journalctl -u " + name + " | grep '" + name + " is set up to join .* is empty. Run keelson join'")
	}

	for _, h := range []*docspage.Host{cp1, cp2} {
		h.Run("keelson join --yes --new 10.0.0.1 10.0.0.2")
	}
	hasNamespaces([]*docspage.Host{cp2}, "default")
	for name := range services {
		cp2.Run("systemctl start " + name)
	}
}

// TestCredentialsInSystemd: the packaged service gets a key as keelson migrate has written it.
func TestCredentialsInSystemd(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const key = "it's \"$HOME\" `a` \\ #b\\'\\"
	line, err := shellquote.Assignment("AWS_SECRET_ACCESS_KEY", key)
	testaid.Must(t, err)
	h := docspage.NewSite(t).Host("cp1", "10.0.0.1")
	h.Write("/etc/keelson/s3.env", line)
	h.Run("systemctl start keelson; grep -zxF " + shellquote.Word("AWS_SECRET_ACCESS_KEY="+key) +
		" /proc/$(systemctl show --value --property=MainPID keelson)/environ")
}
