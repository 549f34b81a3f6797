// Demo serves a made-up cluster after an incident, so that people can try keelson without a cluster of their own.
// It uses the keelson beside it. make demo builds and runs both.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/pkg/embed"
)

const welcome = `
keelson is running on a temporary store. All of its data is made up: a few
minutes ago, somebody broke the namespace shop. A small stand-in plays the API
server, so use keelson get in place of kubectl get. Nothing touches a real
cluster.

Open the web UI (the address works in one browser):

  %s
In a new terminal, point keelson at the demo:

  source %s

Then see what happened, compare, and take it back:

  keelson log -A --since=1h --summary --audit-log=$AUDIT_LOG
  keelson diff -n shop --since=%[3]s
  keelson undo -n shop --since=%[3]s --audit-log=$AUDIT_LOG

Press Ctrl-C here to stop the demo and delete its data.
`

const kubeconfig = `current-context: demo
contexts: [{name: demo, context: {cluster: demo, user: demo}}]
clusters: [{name: demo, cluster: {server: %q}}]
users: [{name: demo, user: {}}]
`

// shellSettings override all variables that could select a real cluster.
const shellSettings = `export PATH=%s:"$PATH" KUBECONFIG=%s ETCDCTL_ENDPOINTS=%s AUDIT_LOG=%s
export KEELSON_FROM= ETCDCTL_CACERT= ETCDCTL_CERT= ETCDCTL_KEY= ETCDCTL_USER= ETCDCTL_PASSWORD=
echo 'This terminal now uses the demo. Close it when you are done.'
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "keelson-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	audit, err := os.Create(filepath.Join(dir, "audit.log"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, audit.Close()) }()
	c, logger := &cluster{audit: audit}, logrus.New()
	logger.SetLevel(logrus.ErrorLevel)
	c.setClock(time.Now().Add(-storyLength))
	server, err := embed.Start(ctx, embed.Config{
		DataDir: filepath.Join(dir, "data"), ListenClientURLs: []string{"http://127.0.0.1:0"}, HistoryRetention: 24 * time.Hour,
		Logger: logrus.NewEntry(logger), Internal: embed.Internal{Now: c.now},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	endpoint := server.Endpoints()[0]
	if c.store, err = remote.Dial(ctx, remote.Config{Endpoints: []string{endpoint}}); err != nil {
		return err
	}
	defer func() { _ = c.store.Close() }()
	incident, err := tellStory(ctx, c)
	if err != nil {
		return err
	}
	api := httptest.NewServer(c.api())
	defer api.Close()

	self, err := os.Executable()
	if err != nil {
		return err
	}
	bin, config, settings := filepath.Dir(self), filepath.Join(dir, "kubeconfig"), filepath.Join(dir, "env")
	if err := os.WriteFile(config, fmt.Appendf(nil, kubeconfig, api.URL), 0o600); err != nil {
		return err
	}
	script := fmt.Appendf(nil, shellSettings, shellquote.Word(bin), shellquote.Word(config), endpoint, shellquote.Word(audit.Name()))
	if err := os.WriteFile(settings, script, 0o600); err != nil {
		return err
	}
	return serveWeb(ctx, filepath.Join(bin, "keelson"), endpoint, audit.Name(), func(address string) {
		fmt.Fprintf(os.Stdout, welcome, address, shellquote.Word(settings), incident.Format("15:04"))
	})
}

// serveWeb runs keelson web until ctx ends, and passes the line with its address to ready.
func serveWeb(ctx context.Context, keelson, endpoint, auditLog string, ready func(address string)) error {
	web := exec.CommandContext(ctx, keelson, "web", "--listen=127.0.0.1:0", "--audit-log="+auditLog)
	web.Env, web.Stderr = []string{"ETCDCTL_ENDPOINTS=" + endpoint}, os.Stderr
	out, err := web.StdoutPipe()
	if err != nil {
		return err
	}
	if err := web.Start(); err != nil {
		return err
	}
	address, err := bufio.NewReader(out).ReadString('\n')
	if err == nil {
		ready(address)
	}
	return errors.Join(err, web.Wait())
}
