package migrate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
)

const bucketTimeout = 15 * time.Second

// isChosen reports whether the operator has set a flag, and not merely kept the package's value.
func isChosen(flags *cli.DataFlags, name string) bool {
	return flags.Flags.Changed(name) && !slices.Contains(packagedService.Args, "--"+name+"="+cli.FlagText(flags.Flags.Lookup(name)))
}

// withSettings returns the service's command line with further settings.
func withSettings(service *installed.Service, added [][2]string) (*cli.DataFlags, error) {
	flags := cli.NewDataFlags()
	args := slices.Clone(service.Args)
	for _, setting := range added {
		args = append(args, "--"+setting[0]+"="+setting[1])
		if setting[1] == "" {
			flags.Config.Unset = append(flags.Config.Unset, setting[0])
		}
	}
	return flags, flags.Flags.Parse(config.Args(args, flags.Flags))
}

func checkSettings(h system.Host, service *installed.Service, added [][2]string) error {
	flags, err := withSettings(service, added)
	flags.Config.Server.Host = h
	if err == nil {
		err = flags.Config.Load(flags.Flags, service.Environ)
	}
	if server := flags.Config.Server; err == nil {
		err = cli.CheckAddresses(h, slices.Concat(server.ListenClientURLs, server.ListenClientHTTPURLs, server.ListenMetricsURLs))
	}
	if err == nil {
		_, err = flags.Config.Server.Directories()
	}
	if err != nil {
		return fmt.Errorf("keelson could not start with its new settings: %s", err.Error())
	}
	return nil
}

// checkBucket implements switchover.Machine.CheckBucket.
func checkBucket(ctx context.Context, service *installed.Service, added [][2]string, credentials, ca string) error {
	dir, err := os.MkdirTemp("", "keelson")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	for flag, text := range map[string]string{"snapshot-s3-env-file": credentials, "snapshot-s3-ca-file": ca} {
		if text == "" {
			continue
		}
		file := filepath.Join(dir, flag)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return err
		}
		added = append(slices.Clip(added), [2]string{flag, file})
	}
	flags, err := withSettings(service, added)
	if err != nil {
		return err
	}
	if err := flags.Config.Read(flags.Flags, service.Environ); err != nil {
		return err
	}
	if err := cli.ExportVariables(service); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(flags.WithS3(ctx), bucketTimeout)
	defer cancel()
	store, err := cli.OpenStore(ctx, flags.Config.Server.Backup.Dir)
	if err != nil {
		return err
	}
	_, err = store.List(ctx, "")
	return err
}
