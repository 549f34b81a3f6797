package cli

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// PackagedServer is the address of the packaged service; see packaging/keelson.yaml.
const PackagedServer = "unix:///run/keelson/keelson.sock"

// NearestServer returns the default server: usual, or packaged if nothing listens on usual
// and the packaged socket exists.
func NearestServer(ctx context.Context, usual, packaged string) string {
	if _, err := os.Stat(strings.TrimPrefix(packaged, "unix://")); err != nil {
		return usual
	}
	dialer := net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", strings.TrimPrefix(usual, "http://"))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return packaged
	}
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return usual
}
