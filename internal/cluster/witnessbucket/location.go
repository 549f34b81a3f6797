package witnessbucket

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// ParseLocation returns the form of --witness in which nodes compare it. It accesses no storage.
func ParseLocation(text string, s3 s3config.Options) (string, error) {
	if text == "" || text == witness.None {
		return text, nil
	}
	b, err := objstore.Open(text, s3)
	if err != nil {
		return "", errors.New(advice.Detail(err, objstore.ErrUsage))
	}
	if !objstore.IsS3(text) && !filepath.IsAbs(text) {
		return "", fmt.Errorf("use s3://bucket/prefix, the absolute path of a directory, or %s", witness.None)
	}
	return b.String(), nil
}

// IsLoopback reports whether location is a bucket whose endpoint is an address of this machine,
// its host name, or a name that has led to it. It makes no DNS lookup, which could hang.
func IsLoopback(location string, s3 s3config.Options) bool {
	settings, _ := s3.Resolve() // the bucket's calls report an error
	u, err := url.Parse(settings.Endpoint)
	if !objstore.IsS3(location) || err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	if last, ok := resolved.Load(u.Hostname()); ok {
		ip, _ = last.(net.IP)
	}
	own, _ := s3.Host.OS().Addresses() // without them, only a note is missing
	host := s3.Host.Name()
	named := strings.EqualFold(u.Hostname(), "localhost") || host != "" && strings.EqualFold(u.Hostname(), host)
	return named || ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.IP.Equal(ip)
	})
}
