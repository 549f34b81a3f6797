package root

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
)

// stateDirectory is given to the service's user by systemd, at each start.
const stateDirectory = "/var/lib/keelson"

// namedPath matches an absolute path that is an item of a list, or a parameter as in a database's URL.
var namedPath = regexp.MustCompile(`(?:^|[,=])(/[^,&]*)`)

// checkAccess finds the files that root can use, and the service's user cannot. A backup location is only worth a warning,
// because the server starts without it.
func checkAccess(cmd *cobra.Command, c *config.Config, service *installed.Service) (err error) {
	if service == nil {
		return nil
	}
	var unknown error
	judge := func(result error, flag, verb, path string) error {
		if !errors.Is(result, installed.ErrDenied) {
			unknown = cmp.Or(unknown, result)
			return nil
		}
		return fmt.Errorf("--%s: the service's user cannot %s %s: run chown %s %s, and check the directories above it",
			flag, verb, path, service.User, shellquote.Word(path))
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		for _, path := range pathsOf(f, c) {
			info, missing := os.Stat(path)
			switch {
			case missing != nil:
			case info.Mode().IsRegular():
				err = errors.Join(err, judge(service.CanRead(cmd.Context(), path), f.Name, "read", path))
			case !info.IsDir(), path == stateDirectory && service.Systemd:
			case f.Name == "data-dir", f.Name == "wal-dir":
				err = errors.Join(err, judge(service.CanWrite(cmd.Context(), path), f.Name, "write to", path))
			case slices.Contains([]string{"snapshot-dir", "continuous-backup", "witness"}, f.Name):
				if denied := judge(service.CanWrite(cmd.Context(), path), f.Name, "write to", path); denied != nil {
					c.Warnings = append(c.Warnings, denied.Error())
				}
			}
		}
	})
	if unknown != nil {
		c.Warnings = append(c.Warnings, fmt.Sprintf("cannot check the files as the user %s, which takes root: %v", service.User, unknown))
	}
	return err
}

// pathsOf returns the paths in a flag's value that the service opens.
func pathsOf(f *pflag.Flag, c *config.Config) (paths []string) {
	switch value := cli.FlagText(f); {
	case f.Name == "config-file":
	case f.Name == checkFlag:
		if cli.Absolute(value) == c.ConfigFile { // any other candidate is a temporary file
			paths = []string{c.ConfigFile}
		}
	case strings.HasSuffix(f.Name, "-file"):
		paths = []string{value}
	default:
		for _, found := range namedPath.FindAllStringSubmatch(value, -1) {
			paths = append(paths, found[1])
		}
	}
	return paths
}
