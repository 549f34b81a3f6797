// Package cmd is the command line. It reads the configuration, runs the server of package
// embed, and stops it when a signal arrives.
package cmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/memlimit"
	"github.com/keelson-io/keelson/pkg/version"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1 // the server could not start, or had to stop
	exitUsage  = 2 // the configuration is wrong, and nothing was started; see also troubleError

	exitRemoved = 3 // the cluster has removed this node, so starting it again does not help
)

// passwordTyped is the warning about a password in --datastore.
const passwordTyped = "every user of this machine can see the database's password in the process list (ps): remove it from --datastore, and use KEELSON_DATASTORE, PGPASSFILE or the configuration file"

// Execute runs the command and returns its exit code.
func Execute(args []string) int {
	limitCollector(memlimit.Find(os.DirFS("/")))
	root := newRoot(args, os.Environ())
	root.SetArgs(config.Args(args, root.Flags()))
	return report(root.Execute(), root.ErrOrStderr())
}

// report prints the error once and returns the exit code.
func report(err error, stderr io.Writer) int {
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, config.ErrUsage):
		for line := range strings.Lines(err.Error()) {
			fmt.Fprintln(stderr, "keelson:", strings.TrimRight(line, "\n"))
		}
		return exitUsage
	}
	var logged *loggedError
	if !errors.As(err, &logged) {
		fmt.Fprintln(stderr, "keelson:", err)
	}
	if errors.Is(err, datastore.ErrRemoved) {
		return exitRemoved
	}
	var trouble *troubleError
	if errors.Is(err, embed.ErrConfig) || errors.As(err, &trouble) {
		return exitUsage // an error that is found only at first use, such as a missing certificate
	}
	return exitFailed
}

// loggedError is an error that was already logged, where operators look for it.
type loggedError struct{ error }

func (e *loggedError) Unwrap() error { return e.error }

// New returns the command, for generating documentation.
func New() *cobra.Command { return newRoot(nil, nil) }

func newRoot(args, environ []string) *cobra.Command {
	var (
		c           = config.New()
		showVersion bool
	)
	root := &cobra.Command{
		Use:               "keelson",
		Short:             "An etcd v3 server for kube-apiserver on top of SQL",
		Long:              longHelp,
		Example:           examples,
		SilenceUsage:      true,
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
		Args:              noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return printVersion(cmd, isEtcd())
			}
			typed := cmd.Flags().Changed("datastore")
			if err := c.Load(cmd.Flags(), environ); err != nil {
				return err
			}
			if typed && drivers.HasSecret(c.Server.Datastore) {
				c.Warnings = append(c.Warnings, passwordTyped)
			}
			return run(cmd.Context(), c)
		},
	}
	c.AddFlags(root.Flags())
	root.Flags().BoolVar(&showVersion, "version", false, "print the version")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return flagError(cmd, err, args) })
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return expandPaths(cmd, environ) }
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root {
			return usage(cmd)
		}
		return printUsage(cmd.OutOrStderr(), c.Groups())
	})
	root.AddCommand(newSnapshot(environ))
	root.AddCommand(newImport(environ), newExport(environ), newVerify(environ), newCheck(environ), newRepair(environ))
	root.AddCommand(newGet(environ), newLs(environ), newTop(environ), newLog(environ), newUndelete(environ), newDiff(environ), newWeb(environ))
	root.AddCommand(&cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  noArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return printVersion(cmd, false) },
	})
	root.AddCommand(etcdsProxies()...)
	allowUnits(root)
	return root
}

func printUsage(w io.Writer, groups []config.Group) error {
	var b strings.Builder
	b.WriteString("Usage:\n  keelson [flags]\n  keelson COMMAND\n" + commands + "\nExamples:\n" + examples + "\n")
	for _, g := range groups {
		fmt.Fprintf(&b, "\n%s:\n%s", g.Title, usages(g.Flags))
	}
	b.WriteString(footer)
	_, err := io.WriteString(w, b.String())
	return err
}

// usages returns the flags' help, wrapped for a terminal of usual width.
func usages(fs *pflag.FlagSet) string { return fs.FlagUsagesWrapped(110) }

// run serves until a signal or a failure ends it.
func run(ctx context.Context, c *config.Config) error {
	signal.Ignore(syscall.SIGPIPE) // a server goes on when nobody reads its log any more
	logger, reopen, err := c.Log.Open()
	if err != nil {
		return err
	}
	if ctx == nil {
		ctx = context.Background()
	}
	log := logrus.NewEntry(logger)
	catchGRPCLog(log)
	log.WithFields(logrus.Fields{"version": version.Version(), "commit": version.Commit(), "pid": os.Getpid()}).Info("starting keelson")
	if len(c.FromEtcd) > 0 {
		log.WithField("variables", strings.Join(c.FromEtcd, ",")).Info("using etcd's environment variables")
	}
	if len(c.Idle) > 0 {
		log.WithField("settings", strings.Join(c.Idle, ",")).Info("these etcd settings have no effect in keelson; docs/flags.md says why")
	}
	for _, warning := range c.Warnings {
		log.Warn(warning)
	}

	ctx, restore := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer restore()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	hangups := &hangups{log: log, reopen: reopen}
	defer takeHangups(hangups, stop)()
	c.Server.Logger = log
	relaxTimers(log, c.TimerSlack)
	limitMemory(log, &c.Server)
	defer warnOfShortage(log)()
	// A signal may interrupt the start. Afterwards only Close stops the server.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	starting := context.AfterFunc(ctx, end)
	patience := askForPatience(log)
	server, err := embed.Start(life, c.Server)
	patience()
	starting()
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		log.Info("stopped by a signal before it was ready")
		return nil
	}
	if err != nil {
		return fail(log, err, "keelson could not start")
	}
	hangups.server.Store(server)
	notifyReady(ctx, log, server)
	select {
	case <-ctx.Done():
		// A second signal from here on ends the process at once.
		restore()
		log.Info("stopping after the requests under way; a second signal stops at once")
	case <-server.Done():
	}
	notify(log, daemon.SdNotifyStopping)
	switch err := server.Close(); {
	case errors.Is(err, datastore.ErrRemoved):
		return fail(log, err, "keelson has ended, since the cluster has removed this node: do not start it again with this data directory, but keep the directory until you know that the cluster is healthy and has all the data. To add the node again, run etcdctl member add, and start it with an empty data directory")
	case err != nil:
		return fail(log, err, "keelson had to stop")
	}
	log.Info("stopped")
	return nil
}

func fail(log *logrus.Entry, err error, what string) error {
	log.WithError(err).Error(what)
	return &loggedError{err}
}

// stillWaiting is how often systemd learns that a node waits for its cluster. Each time
// systemd is asked to wait for twice as long.
const stillWaiting = 10 * time.Second

// askForPatience asks systemd to wait while the server starts, until the returned
// function is called. The server may have much to load, or may join a cluster that is not
// running yet.
func askForPatience(log *logrus.Entry) (end func()) {
	done := make(chan struct{})
	var asking sync.WaitGroup
	asking.Go(func() {
		again := time.NewTicker(stillWaiting)
		defer again.Stop()
		for {
			select {
			case <-again.C:
				notify(log, fmt.Sprintf("STATUS=starting: the log says what it waits for\nEXTEND_TIMEOUT_USEC=%d", 2*stillWaiting.Microseconds()))
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		asking.Wait()
	}
}

// notifyReady tells systemd when server is ready, unless server or ctx ends before. A
// cluster without a majority needs an operator, and a restart would not help, so systemd
// is asked to wait.
func notifyReady(ctx context.Context, log *logrus.Entry, server *embed.Server) {
	again := time.NewTicker(stillWaiting)
	defer again.Stop()
	for {
		select {
		case <-server.Ready():
			notify(log, daemon.SdNotifyReady+"\nSTATUS=serving "+strings.Join(server.Endpoints(), " "))
			return
		default:
		}
		notify(log, fmt.Sprintf("STATUS=waiting for %s\nEXTEND_TIMEOUT_USEC=%d", server.WaitsFor(), 2*stillWaiting.Microseconds()))
		select {
		case <-server.Ready():
		case <-again.C:
		case <-ctx.Done():
			return
		case <-server.Done():
			return
		}
	}
}

// notify sends state to systemd, if systemd listens.
func notify(log *logrus.Entry, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.WithError(err).Warn("cannot notify systemd")
	}
}
