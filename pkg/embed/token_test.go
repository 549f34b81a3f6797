package embed

import (
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestGuessableToken: a new node refuses it, but a member keeps starting.
func TestGuessableToken(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	cfg := Config{DataDir: dir + "/data", Cluster: ClusterConfig{TokenFile: dir + "/token", ListenPeerURLs: []string{"unixs://" + dir + "/peer"}}}
	const reference = "vault:secret/data/keelson/cluster#token"
	testaid.WriteFiles(t, dir, map[string]string{"token": reference})
	if err := cfg.Validate(); !errors.Is(err, ErrConfig) {
		t.Errorf("a new node: %v", err)
	}
	testaid.WriteFiles(t, dir, map[string]string{"token": jointoken.New()})
	s, _ := start(t, cfg)
	<-s.Ready()
	testaid.Must(t, s.Close())
	testaid.WriteFiles(t, dir, map[string]string{"token": reference})
	testaid.Must(t, cfg.Validate())
}
