package switchover

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestCheckNewNode runs without a keelson, so exactly the machines that are joining are refused.
func TestCheckNewNode(t *testing.T) {
	type files = map[string]string
	const (
		pod      = "spec: {containers: [{name: kube-apiserver, command: ['--etcd-servers=" + endpoint + "']}]}"
		onSocket = "datastore-endpoint: " + endpoint + "\n"
		k3sToken = "K10abc::server:secret"
		k3sCA    = "/server/tls/server-ca.key"
		joins    = "k0s controller --token-file=/etc/k0s/token"
	)
	for name, tt := range map[string]struct {
		service, command string
		files            files
		refused          bool
	}{
		"kubeadm join":            {"kubelet", "", files{apiManifest: pod, bootstrapKubeconfig: ""}, true},
		"kubeadm init":            {"kubelet", "", files{apiManifest: pod, kubeletKubeconfig: ""}, false},
		"kubeadm, joined":         {"kubelet", "", files{apiManifest: pod, bootstrapKubeconfig: "", kubeletKubeconfig: ""}, false},
		"kubeadm, a worker":       {"kubelet", "", files{bootstrapKubeconfig: ""}, false},
		"kubeadm on etcd":         {"kubelet", "", files{apiManifest: "--etcd-servers=" + etcdEndpoint, bootstrapKubeconfig: ""}, false},
		"a standalone kubelet":    {"kubelet", "", files{apiManifest: pod}, false},
		"k3s, the first":          {"k3s", "", files{k3sConfig: onSocket + "token: secret"}, false},
		"k3s with a server":       {"k3s", "k3s server --server https://cp1:6443", files{k3sConfig: onSocket}, true},
		"k3s with a token":        {"k3s", "", files{k3sDropIn: onSocket, k3sUnit + ".env": "K3S_TOKEN='" + k3sToken + "'"}, true},
		"k3s with a short flag":   {"k3s", "k3s server -t " + k3sToken + " --datastore-endpoint=" + endpoint, nil, true},
		"k3s with a token's file": {"k3s", "", files{k3sConfig: onSocket + "token-file: /token", "/token": k3sToken}, true},
		"k3s, joined":             {"k3s", "", files{k3sConfig: onSocket + "token: " + k3sToken, k3sHome + k3sCA: ""}, false},
		"k3s, joined elsewhere":   {"k3s", "k3s server -d /k3s -s https://cp1:6443", files{k3sConfig: onSocket, "/k3s" + k3sCA: ""}, false},
		"k3s on etcd":             {"k3s", "k3s server --server https://cp1:6443", files{k3sConfig: "#" + onSocket}, false},
		"k0s, the first":          {"k0scontroller", "k0s controller", files{k0sConfig: k0sStorage}, false},
		"k0s with a token":        {"k0scontroller", joins, files{k0sConfig: k0sStorage}, true},
		"k0s with its own file":   {"k0scontroller", joins + " -c /k0s.yaml", files{"/k0s.yaml": k0sStorage}, true},
		"k0s, joined":             {"k0scontroller", joins, files{k0sConfig: k0sStorage, k0sData + "/pki/ca.key": ""}, false},
		"k0s on etcd":             {"k0scontroller", joins, nil, false},
		"another one's leftovers": {"kubelet", "", files{k3sConfig: onSocket + "token: " + k3sToken}, false},
	} {
		m := &Machine{Root: t.TempDir(), Exec: func(context.Context, ...string) (string, error) {
			return "ExecStart={ argv[]=" + tt.command + " ; }", nil
		}}
		for path, text := range tt.files {
			testaid.Must(t, write(m.Root+path, text))
		}
		if err := m.CheckNewNode(t.Context(), tt.service); errors.Is(err, ErrNotJoined) != tt.refused || err != nil && !tt.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
