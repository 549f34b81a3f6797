package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
)

// withHandBack extends the RunE of export: a destination of kine needs no source, since
// keelson's data is beside it.
func withHandBack(run func(*cobra.Command, []string) error, flags *copyFlags, a *cli.AccessFlags, environ []string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		to := flags.to
		if to == "" {
			to = cli.LookupEnviron(environ, config.EnvPrefix+"TO")
		}
		if flags.from != "" || !strings.HasPrefix(to, cli.KinePrefix) {
			return run(cmd, args)
		}
		if cli.LookupEnviron(environ, config.EnvPrefix+"FROM") != "" { // it may be left from an import
			cli.Warnf(cmd, "KEELSON_FROM selects the source: unset it to export the data of keelson kine")
			return run(cmd, args)
		}
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		place, err := flagLocation(cmd, "to", flags.to, environ)
		if err != nil {
			return err
		}
		return exportToKine(ctx, cmd, a, cli.Location{}, place, flags)
	}
}

var tlsParam = regexp.MustCompile(`[?&](tls|sslmode)=`)

// databaseTLS returns the TLS files for kine's database. It shares those of a source server only
// if neither the --to-* flags nor its URL configure TLS.
func databaseTLS(a *cli.AccessFlags, from cli.Location, address string) takeover.Options {
	c := a.ClientConfig(true)
	if from.Kind == cli.KindServer && c.FlagPrefix == "" && tlsParam.MatchString(address) {
		return takeover.Options{}
	}
	return takeover.Options{CAFile: c.CACert, CertFile: c.Cert, KeyFile: c.Key, SkipVerify: c.InsecureSkipTLSVerify}
}

// exportToKine makes kine's table the current data. from may be empty.
func exportToKine(ctx context.Context, cmd *cobra.Command, a *cli.AccessFlags, from, to cli.Location, flags *copyFlags) (err error) {
	address := to.Address
	if !strings.Contains(address, "://") {
		if info, err := os.Stat(address); err == nil && info.IsDir() {
			if address, err = kine.FindFile(address); err != nil {
				return err
			}
		}
		address = "sqlite://" + address
	}
	files := databaseTLS(a.WithoutVariables(), from, address) // the variables are for etcd
	if files != databaseTLS(a, from, address) && !strings.HasPrefix(address, "sqlite://") {
		cli.Warnf(cmd, "etcdctl's TLS variables do not apply to kine's database: if it needs TLS files, use --to-cacert, --to-cert and --to-key")
	}
	e, err := takeover.Parse(address, files)
	if err != nil {
		return config.Usagef("--to: %s", err)
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	opt := takeover.Export{DryRun: flags.dryRun, Force: flags.force, WithoutAuth: a.WithoutAuth}
	if from.Kind != cli.KindNone && !takeover.Owns(e, from.Directory()) { // HandBack opens its own data
		if opt.Source, err = a.Open(ctx, cmd, from, false); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, opt.Source.Close()) }()
		if opt.Source.State().InUse && !a.WhileRunning {
			return fmt.Errorf("%s is in use, and its later writes would be missing: stop its servers first, or add --while-running", from)
		}
	}
	wait := to.StartWait(ctx)
	said, err := e.HandBack(ctx, cli.QuietLogger(cmd), opt)
	wait.End()
	if err != nil {
		return fmt.Errorf("%s: %w", to, err)
	}
	cli.Printf(cmd, "%s: %s", to, said)
	return nil
}
