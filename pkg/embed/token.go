package embed

import (
	"fmt"
	"os"
	"slices"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// checkNewToken keeps the name of a secret from becoming the secret of a cluster. A member may already run with one,
// and has to start in order to rotate it.
func (s *settings) checkNewToken() error {
	path, dir := s.Cluster.TokenFile, s.place.Directory()
	info, _ := os.Stat(path) // the start reports an unusable file

	if info == nil || !info.Mode().IsRegular() || dir == "" || registry.IsNode(dir) { // a pipe says it once
		return nil
	}
	text, _ := smallfile.Read(path, smallfile.MaxText)
	if tokens, _ := jointoken.Parse(text); slices.ContainsFunc(tokens, jointoken.IsReference) {
		return fmt.Errorf("--token-file %s has a path or an unexpanded reference to a secret, which anyone could guess: "+
			"put the output of keelson token there. If a cluster runs with this token, rotate it first (docs/maintenance.md)", path)
	}
	return nil
}
