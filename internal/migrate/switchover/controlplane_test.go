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
