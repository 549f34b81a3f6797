package listen

import (
	"strings"

	"github.com/keelson-io/keelson/internal/base/endpoint"
)

// URL is an http, https, unix or unixs address in etcd's notation.
type URL = endpoint.URL

// TLSConfig secures https and unixs URLs.
type TLSConfig = endpoint.TLSConfig

// ParseURL parses one URL. As in etcd, unix://name is relative and unix:///name is absolute.
func ParseURL(s string) (URL, error) { return endpoint.ParseURL(s) }

// ParseURLs parses a list. As in etcd, a URL that is there twice counts once, and an address
// may be there with TLS and without (see [Mux.ServeBoth]).
func ParseURLs(list []string) ([]URL, error) {
	urls := make([]URL, 0, len(list))
	seen := make(map[URL]bool)
	for _, s := range list {
		u, err := ParseURL(strings.TrimSpace(s))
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
