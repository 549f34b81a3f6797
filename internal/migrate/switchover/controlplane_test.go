package switchover

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestFindControlPlane has the cases in which a leftover file must not select a datastore.
func TestFindControlPlane(t *testing.T) {
	const log = k3sData + "/etcd/member/wal/0.wal"
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"no control plane":     {nil, ""},
		"kine":                 {map[string]string{k3sData + "/state.db": "", k3sKineSocket: ""}, "unix://" + k3sKineSocket},
		"etcd after kine":      {map[string]string{log: "", k3sKineSocket: ""}, etcdEndpoint},
		"an external etcd":     {map[string]string{k3sData + "/state.db": ""}, ""},
		"two distributions":    {map[string]string{log: "", k0sKubeconfig: ""}, ""},
		"migrated":             {map[string]string{k3sData + "/state.db": "", k3sKineSocket: "", JournalFile: `{"OnKeelson": true}`}, ""},
		"installed on keelson": {map[string]string{apiManifest: "spec: {containers: [{name: kube-apiserver, command: ['--etcd-servers=" + endpoint + "']}]}"}, ""},
	} {
		root := t.TempDir()
		for path, text := range c.files {
			testaid.Must(t, write(root+path, text))
		}
		if got, err := FindControlPlane(root); err != nil || got.Endpoint != c.want {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestFindAPIFiles(t *testing.T) {
	type files = map[string]string
	const (
		state = k3sData + "/state.db"
		pod   = `spec: {volumes: [{name: a, hostPath: {path: /host}}, {name: b, hostPath: {path: /host/b.log}}], containers: [{
  name: kube-apiserver, command: [--encryption-provider-config=/in/keys], args: [--audit-log-path, /in/log],
  volumeMounts: [{name: b, mountPath: /in/log}, {name: a, mountPath: /in/}, {name: b, mountPath: /in/k}]}]}`
		logs = "kube-apiserver-arg: [--audit-log-path=/log]"
	)
	for name, c := range map[string]struct {
		files files
		want  APIFiles
	}{
		"no control plane": {},
		"migrated kubeadm": {files{apiManifest: pod, JournalFile: `{"OnKeelson": true}`}, APIFiles{"/host/keys", "/host/b.log"}},
		"RKE2":             {files{rke2Manifest: pod}, APIFiles{"/host/keys", "/host/b.log"}},
		"k3s":              {files{state: "", k3sEncryption: "", k3sConfig: logs}, APIFiles{k3sEncryption, "/log"}},
		"standard output":  {files{state: "", k3sConfig: "kube-apiserver-arg: audit-log-path=-"}, APIFiles{}},
		"a replaced list":  {files{state: "", k3sConfig: logs, k3sDropIn: "kube-apiserver-arg: [v=2]"}, APIFiles{}},
		"a longer list": {
			files{state: "", k3sConfig: logs, k3sDropIn: "kube-apiserver-arg+: encryption-provider-config=/keys"}, APIFiles{"/keys", "/log"},
		},
		"k3s's unit": {
			files{state: "", k3sUnit: "'--kube-apiserver-arg' \\\n\t'audit-log-path=/log'\n# --kube-apiserver-arg=audit-log-path=/old"},
			APIFiles{"", "/log"},
		},
		"k0s": {files{k0sUnit: "k0s --config=/a.yaml", "/a.yaml": "spec: {api: {extraArgs: {audit-log-path: /log}}}"}, APIFiles{"", "/log"}},
	} {
		root := t.TempDir()
		for path, text := range c.files {
			testaid.Must(t, write(root+path, text))
		}
		if got := FindAPIFiles(root); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
