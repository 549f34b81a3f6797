package cli

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/embed"
)

// The address at which etcd usually listens. Without a scheme, certificate flags turn on TLS, as in etcdctl.
const (
	DefaultAddress = "127.0.0.1:2379"
	DefaultServer  = "http://" + DefaultAddress
)

// PackagedServer returns the address of the packaged service; see packaging/keelson.yaml.
func PackagedServer(h system.Host) string { return "unix://" + h.Path("/run/keelson/keelson.sock") }

// NearestServer returns the default server: the installed service, or else a keelson at usual, or else one that was started without
// an address. It refuses to choose among several of the last kind. c provides the TLS settings.
func NearestServer(ctx context.Context, c remote.Config, usual, packaged string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	sockets := defaultSockets(c.Host)
	if len(sockets) == 0 || probe.IsKeelson(ctx, c, usual) {
		return serviceOr(ctx, c, usual, packaged), nil
	}
	server := serviceOr(ctx, c, sockets[0], packaged)
	if server != packaged && len(sockets) > 1 {
		return "", config.Usagef("several servers run on this machine: name one of %s with --from", strings.Join(sockets, ", "))
	}
	return server, nil
}

// defaultSockets returns the sockets of the servers that were started without an address, or only that of the working directory.
// If none runs, that one may still tell why.
func defaultSockets(h system.Host) []string {
	here, running := embed.Config{}.DefaultSocket(), startup.Announced(h)
	hasLeftTraces := socketExists(here) || startup.Read(h, here) != startup.State{}
	if slices.Contains(running, here) || len(running) == 0 && hasLeftTraces {
		return []string{here}
	}
	return running
}

// serviceOr returns packaged if its socket exists, unless keelson answers at usual and may be the service.
// An etcd often listens there during a migration.
func serviceOr(ctx context.Context, c remote.Config, usual, packaged string) string {
	if socketExists(packaged) {
		if !excludesUsual(c.Host, usual, packaged) && probe.IsKeelson(ctx, c, usual) {
			return usual
		}
		return packaged
	}
	if _, err := os.Stat(c.Host.Path(installed.PackagedConfig)); err == nil && refuses(ctx, c.Host, usual) {
		return packaged // so that errors name the stopped service
	}
	if excludesUsual(c.Host, usual, packaged) && probe.IsKeelson(ctx, c, usual) {
		return packaged
	}
	return usual
}

// excludesUsual reports whether the installed service is in use, and listens at packaged but not on the port of usual.
// A keelson there is then another server, such as one that was started by mistake.
func excludesUsual(h system.Host, usual, packaged string) bool {
	service, server := installedServer(h)
	if service == nil || !slices.Contains(server.ListenClientURLs, packaged) {
		return false
	}
	hasPort := func(url string) bool { return strings.HasSuffix(url, usual[strings.LastIndex(usual, ":"):]) }
	inUse := socketExists(packaged) || layout.Inspect(server.DataDir).Database
	return inUse && !slices.ContainsFunc(server.ListenClientURLs, hasPort)
}

// ServiceRuns reports whether the packaged service has its socket.
func ServiceRuns(h system.Host) bool { return socketExists(PackagedServer(h)) }

// socketExists also counts a socket that this user may not see.
func socketExists(url string) bool {
	_, err := os.Stat(strings.TrimPrefix(url, "unix://"))
	return err == nil || errors.Is(err, fs.ErrPermission)
}

func refuses(ctx context.Context, h system.Host, url string) bool {
	conn, err := h.OS().Dial(ctx, net.Dialer{Timeout: time.Second}, "tcp", strings.TrimPrefix(url, "http://"))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
