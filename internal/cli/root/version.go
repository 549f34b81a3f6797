package root

import (
	"io"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/cli"
)

func versionCommand() *cobra.Command {
	var format string
	cmd := &cobra.Command{Use: "version", Short: "Print the version", Args: cli.NoArgs}
	cli.AddOutput(cmd, &format)
	cmd.RunE = func(*cobra.Command, []string) error {
		if format != "json" {
			return printVersion(cmd, false)
		}
		return cli.PrintJSON(cmd, map[string]string{
			"version": version.Version(), "commit": version.Commit(), "etcdAPI": version.Etcd,
			"go": runtime.Version(), "platform": runtime.GOOS + "/" + runtime.GOARCH,
		})
	}
	return cmd
}

// printVersion prints keelson's version, or the same lines as etcd.
func printVersion(cmd *cobra.Command, asEtcd bool) error {
	text := version.Text()
	if asEtcd {
		text = version.EtcdText()
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}
