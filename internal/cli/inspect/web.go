package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/web"
)

const webHelp = `Web serves a read-only UI for a store. It shows recent operations with the plans that undo them,
Warning Events, storage usage, and each object's versions with the command that restores them. --from works as
for keelson get. For a running server, the page updates as the data changes.

It prints an address that only one browser can use. Secret values are masked unless you
pass --show-secrets.`

const webExamples = `  keelson web
  keelson web --from=backup.db

  # Run it on a remote machine, then open a tunnel from your own
  keelson web --listen=127.0.0.1:8379
  ssh -L 8379:127.0.0.1:8379 node-1`

func newWeb(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "web",
		Short:   "Browse a store or a backup in a web UI",
		Long:    webHelp,
		Example: webExamples,
		Args:    cli.NoArgs,
	}
	flags := source.AddFlags(cmd, environ)
	cmd.Flags().BoolVar(&flags.ShowSecrets, "show-secrets", false, "show the values of Secrets")
	flags.AddSinceFlag()
	flags.AddAuditFlag()
	listen := cmd.Flags().String("listen", "127.0.0.1:8379", "`address` of the page; port 0 selects a free port")
	cmd.RunE = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		host, _, err := net.SplitHostPort(*listen)
		if err != nil {
			return config.Usagef("--listen: %s", err)
		}
		listener, err := cli.HostOf(ctx).OS().Listen(ctx, net.ListenConfig{}, "tcp", *listen)
		if err != nil {
			return fmt.Errorf("%w; to use another address, set --listen", err)
		}
		defer func() { _ = listener.Close() }() // fails if the server has already closed it
		shown := &webSource{cmd: cmd, flags: flags}
		if err := shown.open(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, shown.close()) }()
		page, err := web.New(ctx, shown, web.Options{
			Name: shown.reader.Location.String(), Live: shown.live, Origin: shown.reader.Origin(), Host: host,
			Notice: &shown.notice, Health: &shown.health, Compacted: &shown.compacted, History: shown,
		})
		if err != nil {
			return err
		}
		// From here on, the page itself says when the server does not answer.
		return servePage(waiting.With(ctx, nil), cmd, listener, host, page)
	})
	return cmd
}

// servePage serves the page until ctx ends.
func servePage(ctx context.Context, cmd *cobra.Command, listener net.Listener, host string, page *web.Page) error {
	address := listener.Addr().(*net.TCPAddr)
	switch {
	case address.IP.IsUnspecified():
		host = "127.0.0.1"
	case host == "":
		host = address.IP.String()
	}
	if !address.IP.IsLoopback() {
		cli.Warnf(cmd, "other machines can open the page, and the connection is not encrypted; "+
			"it is safer to listen on 127.0.0.1 and use a tunnel, such as ssh -L")
	}
	server := &http.Server{
		Handler: page.Handler(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    log.New(io.Discard, "", 0), // it would only report errors of browsers
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { page.Run(ctx) })
	parts.Go(func() {
		<-ctx.Done()
		_ = server.Close() // no request needs to finish, since the page only reads
	})
	cli.Printf(cmd, "http://%s/?%s", net.JoinHostPort(host, fmt.Sprint(address.Port)), page.Query())
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
