package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestNearestServer: only a keelson at the usual address that may be the packaged service comes before its socket.
func TestNearestServer(t *testing.T) {
	serve := func(metrics string, options ...grpc.ServerOption) string {
		rpc := grpc.NewServer(options...)
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ProtoMajor == 2 {
				rpc.ServeHTTP(w, r)
			} else {
				_, _ = io.WriteString(w, metrics)
			}
		}))
		s.Config.Protocols = new(http.Protocols)
		s.Config.Protocols.SetHTTP1(true)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Start()
		t.Cleanup(s.Close)
		return s.URL
	}
	etcd, older := serve("etcd_server_has_leader 1\n"), serve("keelson_build_info 1\n")
	locked := serve("", grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return rpctypes.ErrGRPCUserEmpty }))
	socket := filepath.Join(t.TempDir(), "k.sock")
	packaged := "unix://" + socket
	root := t.TempDir()
	testaid.Must(t, os.MkdirAll(root+"/dev/shm", 0o700))
	is := func(when, usual, want string) {
		t.Helper()
		if got, err := NearestServer(t.Context(), remote.Config{Host: system.Rooted("", root)}, usual, packaged); got != want || err != nil {
			t.Errorf("%s: %s, %v; want %s", when, got, err, want)
		}
	}
	closed := httptest.NewServer(nil)
	closed.Close()
	is("nothing", closed.URL, closed.URL)
	const bare = "unix:///data/keelson.sock"
	_, note := startup.Begin(t.Context(), system.Rooted("", root), []string{bare})
	note.Announce(bare)
	is("a server without an address", closed.URL, bare)
	is("such a server beside etcd", etcd, bare)
	is("such a server beside a keelson at the port", older, older)
	note.End(io.EOF)
	is("such a server after it has failed", closed.URL, closed.URL)
	testaid.WriteFiles(t, root, map[string]string{installed.PackagedConfig: ""})
	is("a stopped service", closed.URL, packaged)
	is("only etcd", etcd, etcd)
	testaid.Must(t, os.WriteFile(socket, nil, 0o600))
	is("only the service", packaged+".absent", packaged)
	is("beside etcd", etcd, packaged)
	is("beside an older keelson", older, older)
	is("without a scheme", strings.TrimPrefix(older, "http://"), strings.TrimPrefix(older, "http://"))
	is("beside a keelson that requires a login", locked, locked)

	data := t.TempDir()
	install := func(urls string) {
		unit := "ExecStart=keelson --data-dir=" + data + " --listen-client-urls=" + urls
		testaid.WriteFiles(t, root, map[string]string{"etc/systemd/system/keelson.service": unit})
	}
	install(packaged + "," + older)
	is("the service's own port", older, older)
	install(packaged)
	is("beside a stray server", older, packaged)
	testaid.Must(t, os.Remove(socket))
	is("a service that has never run", older, older)
	testaid.Must(t, os.WriteFile(filepath.Join(data, layout.Database), nil, 0o600))
	is("a stopped service beside a stray server", older, packaged)
	is("a stopped service beside etcd", etcd, etcd)
}

// TestPackagedServer: the packages' settings have the socket that commands look for.
func TestPackagedServer(t *testing.T) {
	t.Parallel()
	settings, err := os.ReadFile("../../packaging/keelson.yaml")
	testaid.Must(t, err)
	if !strings.Contains(string(settings), "\nlisten-client-urls: "+PackagedServer(system.Host{})+"\n") {
		t.Errorf("%s is not in packaging/keelson.yaml", PackagedServer(system.Host{}))
	}
}
