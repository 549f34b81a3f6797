package backup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// serverSettings are all settings of a server, for a command that acts in its place.
type serverSettings struct {
	*cli.DataFlags
	service *installed.Service // nil unless the settings are those of an installed service
	data    cli.Location       // KindNone without settings
	typed   string             // the server's flags on the command line, for the commands that are printed
}

var errNoSettings = config.Usagef("no keelson service is installed, so pass the server's settings: --config-file, " +
	"or the flags or variables that it runs with, such as --data-dir and --continuous-backup")

func addServerSettings(cmd *cobra.Command) *serverSettings {
	s := &serverSettings{DataFlags: cli.AddDataFlags(cmd)}
	s.Flags.VisitAll(func(f *pflag.Flag) {
		if cmd.Flags().Lookup(f.Name) == nil {
			f.Hidden = f.Name != cli.IdentityFlag && f.Name != "continuous-backup" && f.Name != "snapshot-dir"
			cmd.Flags().AddFlag(f)
			cli.SourceFlags.Add(s.Flags, f.Name)
		}
	})
	return s
}

// load completes the command line from the installed service, the variables and the configuration file.
func (s *serverSettings) load(h system.Host, cmd cli.Caller, environ []string) (err error) {
	s.Flags.VisitAll(func(f *pflag.Flag) {
		if value := cli.FlagText(f); f.Changed && registry.HasSecret(value) {
			s.typed += ` --datastore="${KEELSON_DATASTORE:?}"`
		} else if f.Changed && f.Name != "heartbeat-url" { // a secret that only a server needs
			s.typed += " --" + f.Name + "=" + shellquote.Word(value)
		}
	})
	if environ, err = s.adoptService(h, environ); err != nil {
		next := "correct them"
		if !h.OS().IsAdmin() {
			next = "run this command as root"
		}
		return fmt.Errorf("cannot use the settings of the installed service: %w; %s, or name the data with --data-dir or --datastore", err, next)
	}
	s.data, err = s.Location(cmd, environ)
	if s.Config.ConfigFile == "" && !slices.ContainsFunc([]string{"name", "data-dir", "datastore", "continuous-backup", "snapshot-schedule"}, s.Flags.Changed) {
		s.data = cli.Location{}
	}
	return err
}

// adoptService adds the flags and variables of the installed service, unless the user has named other data.
func (s *serverSettings) adoptService(h system.Host, environ []string) (merged []string, err error) {
	s.service, merged, err = s.FindService(h, environ)
	if s.service != nil {
		err = errors.Join(err, cli.ExportVariables(s.service))
	}
	return merged, err
}

// how returns the command that starts or stops the service, in parentheses, or "".
func (s *serverSettings) how(verb string) string {
	if s.service == nil {
		return ""
	}
	return " (" + s.service.Command(verb) + ")"
}
