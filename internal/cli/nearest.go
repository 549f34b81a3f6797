package cli

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// PackagedServer is the address of the packaged service; see packaging/keelson.yaml.
const PackagedServer = "unix:///run/keelson/keelson.sock"

// NearestServer returns the default server: packaged if its socket exists, unless keelson answers at
// usual. An etcd often listens there during a migration. c provides the TLS settings.
func NearestServer(ctx context.Context, c remote.Config, usual, packaged string) string {
	// A socket that this user may not see still means that the service is running.
	if _, err := os.Stat(strings.TrimPrefix(packaged, "unix://")); err != nil && !errors.Is(err, fs.ErrPermission) {
		if _, err := os.Stat(packagedSettings); err == nil && refuses(ctx, usual) {
			return packaged // so that errors name the stopped service
		}
		return usual
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if probe.IsKeelson(ctx, c, usual) {
		return usual
	}
	return packaged
}

// packagedSettings exists if the service is installed. Tests change it.
var packagedSettings = "/etc/keelson/keelson.yaml"

func refuses(ctx context.Context, url string) bool {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", strings.TrimPrefix(url, "http://"))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
