// Package kinemode runs the server in kine's place: with kine's flags and
// variables, on the data that kine has left.
//
// Some names have other meanings in keelson and etcd: kine's --cert-file is for the database.
// So the mode follows from the program's name or a subcommand, never from the flags.
package kinemode

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/serve"
	"github.com/keelson-io/keelson/pkg/embed"
)

// Name is the name of the program, and of the subcommand.
const Name = "kine"

// Command returns the subcommand.
func Command(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:                Name + " [flags]",
		Short:              "Run as a replacement for kine, with its flags and data",
		Long:               help,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := parse(args, environ)
			switch {
			case errors.Is(err, flag.ErrHelp):
				return cmd.Help()
			case err != nil:
				return err
			case s.version:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "kine version keelson-%s (%s)\n", version.Version(), version.Commit())
				return err
			}
			return run(cmd.Context(), s, environ)
		},
	}
	cmd.Flags().AddGoFlagSet(new(settings).flags()) // for the help
	return cmd
}

func run(ctx context.Context, s *settings, environ []string) error {
	c, err := s.translate(environ)
	if err != nil {
		return err
	}
	c.Server.Host = cli.HostOf(ctx)
	c.Server.Kine = &embed.KineConfig{Endpoint: s.endpoint, Database: embed.KineDatabase(s.database)}
	return serve.RunWith(ctx, c, func(log *logrus.Entry) {
		log.Logger.AddHook(kineFlags{})
		if len(s.idle) > 0 {
			log.WithField("settings", s.idle).Info("these kine settings have no effect in keelson")
		}
	})
}
