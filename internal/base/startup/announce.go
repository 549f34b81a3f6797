package startup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/base/system"
)

// announcement is the part of a note that tells commands where the server is.
type announcement struct {
	Socket  string `json:"socket,omitempty"`
	Network string `json:"network,omitempty"` // containers may share their notes, but are other machines
}

// Announce lets Announced find the socket at url while this server runs.
func (n *Note) Announce(url string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.named = announcement{url, networkOf(n.host)}
	n.write()
}

// Announced returns the sockets that running servers have announced, sorted.
func Announced(h system.Host) (urls []string) {
	for _, uid := range trustedUsers() {
		paths, _ := filepath.Glob(prefix(h, uid) + "*") // the pattern is valid
		for _, path := range paths {
			f, _ := open(path, os.O_RDONLY, uid)
			var a announcement
			if f != nil && json.NewDecoder(f).Decode(&a) == nil && a.Socket != "" && a.Network == networkOf(h) && isLocked(f) {
				urls = append(urls, a.Socket)
			}
			_ = f.Close() // may be nil
		}
	}
	slices.Sort(urls)
	return slices.Compact(urls)
}
