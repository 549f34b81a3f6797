package cmd

import "testing"

func TestGetAt(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T10:00:00Z",`, "")
	s.object("/registry/configmaps/shop/b", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T11:00:00Z",`, "")
	for _, name := range []string{"get", "ls"} {
		finds(t, s.endpoint, "configmap/a\nkeelson: using revision 2, the newest one known to be from 2020-01-02T10:15:00Z or earlier\n",
			name, "cm", "-n", "shop", "-o", "name", "--at=2020-01-02 10:15Z")
	}
}
