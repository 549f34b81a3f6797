package listen

import (
	"strings"

	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// ParseURLs parses a list. As in etcd, a URL that is there twice counts once, and an address
// may be there with TLS and without (see [Mux.ServeBoth]).
func ParseURLs(list []string) ([]endpoint.URL, error) {
	urls := make([]endpoint.URL, 0, len(list))
	seen := make(map[endpoint.URL]bool)
	for _, s := range list {
		u, err := endpoint.ParseURL(strings.TrimSpace(s))
		if err != nil {
			return nil, err
		}
		if seen[u] && !strings.HasSuffix(u.Address, ":0") {
			continue
		}
		seen[u] = true
		urls = append(urls, u)
	}
	return urls, nil
}
