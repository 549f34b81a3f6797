package transfer

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

const verifyHelp = `Verify compares two sources key by key: values, create and mod revisions, versions,
leases, users and roles, the current and the compact revision, and all older versions.
It reads any source that import can read. Alarms are not compared, and neither is the order
of changes within a revision. The exit code is 0 if the sources are equal, 1 if they
differ, and 2 if they could not be compared.

Stop all writes to both sources during the comparison, or they will differ.`

const verifyExamples = `  # Check that an import has copied everything
  keelson verify /var/lib/rancher/k3s /var/lib/keelson

  # Check that two etcds have the same keys and leases, ignoring revisions
  keelson verify --values http://127.0.0.1:2379 http://127.0.0.1:12379`

func newVerify(environ []string) *cobra.Command {
	var (
		values bool
		show   int
		format string
	)
	cmd := &cobra.Command{
		Use:     "verify PLACE PLACE",
		Short:   "Compare two copies of the data",
		Long:    verifyHelp,
		Example: verifyExamples,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return config.Usagef("name two places: keelson verify PLACE PLACE")
			}
			return nil
		},
	}
	access := cli.AddAccessFlags(cmd, true)
	cmd.Flags().BoolVar(&values, "values", false, "compare only keys, values and leases: a server that was written to key by key has different revisions")
	cmd.Flags().IntVar(&show, "show", 10, "how many differences to print")
	cli.AddOutput(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		both, err := readBoth(ctx, cmd, access, environ, args)
		if err != nil {
			return &cli.CompareError{Err: err}
		}
		n, shown := 0, []string{}
		compareContents(both[0], both[1], !values, func(text string) {
			if n++; n <= show {
				shown = append(shown, text)
			}
		})
		if n > 0 {
			err = fmt.Errorf("%w: %d differences: the first is %s; the second is %s", cli.ErrDifferent, n, both[0], both[1])
		}
		if format == "json" {
			return errors.Join(err, cli.PrintJSON(cmd, map[string]any{"count": n, "differences": shown}))
		}
		for _, text := range shown {
			cli.Printf(cmd, "%s", text)
		}
		if n == 0 {
			cli.Printf(cmd, "the same: %s", both[1])
		} else if n > show {
			cli.Printf(cmd, "… and %d more", n-show)
		}
		return err
	}
	return cmd
}

// readBoth reads both places.
func readBoth(ctx context.Context, cmd *cobra.Command, access *cli.AccessFlags, environ, args []string) ([]*contents, error) {
	if err := access.Complete(cmd, environ); err != nil {
		return nil, err
	}
	places, both := make([]cli.Location, len(args)), make([]*contents, len(args))
	for i, text := range args {
		cli.WarnIfPassword(cmd, text, "PGPASSWORD")
		p, err := cli.ParseSource(text)
		if err != nil {
			return nil, err
		}
		places[i] = p
	}
	access.TwoServers = places[0].Kind == cli.KindServer && places[1].Kind == cli.KindServer
	for i, p := range places {
		var err error
		if both[i], err = readLocation(ctx, cmd, access, p, i == 1); err != nil {
			return nil, err
		}
	}
	return both, nil
}

// readLocation reads all data at p.
func readLocation(ctx context.Context, cmd *cobra.Command, a *cli.AccessFlags, p cli.Location, second bool) (c *contents, err error) {
	src, err := a.Open(ctx, cmd, p, second)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	bar := cli.StartProgress(cmd.ErrOrStderr(), "reading "+p.String(), src.State().Records)
	defer bar.End()
	return readContents(ctx, src, bar.Report)
}
