package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/embed"
)

// FindService returns the installed service, unless the user has named other data, and environ with its flags and variables.
func (d *DataFlags) FindService(h system.Host, environ []string) (*installed.Service, []string, error) {
	given := func(value, variable string) string {
		return cmp.Or(value, LookupEnviron(environ, config.EnvPrefix+variable), LookupEnviron(environ, config.EtcdEnvPrefix+variable))
	}
	file, dir := Absolute(given(d.Config.ConfigFile, "CONFIG_FILE")), Absolute(given(d.Config.Server.DataDir, "DATA_DIR"))
	service, err := installed.Find(h.Files(), file)
	if service == nil {
		return nil, environ, nil
	}
	its := NewDataFlags()
	err = errors.Join(err, its.Flags.Parse(service.Args))
	merged := slices.Clone(service.Environ)
	its.Flags.Visit(func(f *pflag.Flag) { // as variables, so that the user's flags override them
		merged = append(merged, config.EnvPrefix+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))+"="+FlagText(f))
	})
	err = errors.Join(err, its.Config.Read(its.Flags, service.Environ))
	server, datastore := its.Config.Server, given("", "DATASTORE")
	if d.Flags.Changed("datastore") {
		datastore = d.Config.Server.Datastore
	}
	switch {
	case file != "" && file != its.Config.ConfigFile, dir != "" && dir != filepath.Clean(server.DataDir),
		datastore != "" && datastore != cmp.Or(server.Datastore, "sqlite"):
		return nil, environ, nil
	case err == nil && !hasFixedData(server):
		err = errors.New("its data directory is not an absolute path")
	}
	return service, append(merged, environ...), err
}

// ExistingLocation is Location for data that must exist. Unless the user selects other data, it is that of the installed
// service. A default data directory in the working directory does not count, because any stray start leaves one.
func (d *DataFlags) ExistingLocation(cmd *cobra.Command, environ []string) (Location, error) {
	name := d.Config.Server.Name
	if !d.Flags.Changed("name") {
		name = cmp.Or(LookupEnviron(environ, config.EnvPrefix+"NAME"), LookupEnviron(environ, config.EtcdEnvPrefix+"NAME"))
	}
	if d.Changed() || name != "" && !layout.Lacks(".", name+".keelson") {
		return d.Location(cmd, environ)
	}
	service, environ, _ := d.FindService(HostOf(cmd.Context()), environ) // Location reports unusable settings
	if service == nil {
		return d.Location(cmd, environ)
	}
	if err := ExportVariables(service); err != nil {
		return Location{}, err
	}
	at, err := d.Location(cmd, environ)
	if err == nil && !hasFixedData(d.Config.Server) {
		return Location{}, config.Usagef("cannot tell where the installed service has its data: name it with --data-dir or --datastore")
	}
	return at, err
}

// hasFixedData reports whether the data of a server is the same in any working directory.
func hasFixedData(server embed.Config) bool {
	return filepath.IsAbs(server.DataDir) || strings.Contains(server.Datastore, "://")
}

// installedServer returns the main service and its settings, or nil if this user cannot read them.
func installedServer(h system.Host) (*installed.Service, embed.Config) {
	d := NewDataFlags()
	service, environ, _ := d.FindService(h, nil) // its variables may be only for root
	if service == nil || d.Config.Read(d.Flags, environ) != nil || !hasFixedData(d.Config.Server) {
		return nil, embed.Config{}
	}
	return service, d.Config.Server
}

// ShadowedService returns the installed service if nothing in these loaded settings selects the data. A command would then
// create a store in the working directory, which the user may take for the service's.
func (d *DataFlags) ShadowedService(h system.Host) *installed.Service {
	if d.Changed() || d.Flags.Changed("name") || d.Config.ConfigFile != "" {
		return nil
	}
	if isPrivate(h.Path(installed.PackagedConfig)) { // its settings are probably the package's
		service, _ := installed.Find(h.Files(), "") // its variables may be only for root
		return service
	}
	service, _ := installedServer(h)
	return service
}

// isPrivate reports whether a file exists that this user may not read.
func isPrivate(path string) bool {
	f, err := os.Open(path)
	_ = f.Close() // may be nil
	return errors.Is(err, fs.ErrPermission)
}

// ExportVariables sets the variables of a service in this process, where the clients of S3 and the databases read them.
func ExportVariables(service *installed.Service) (err error) {
	for _, pair := range service.Environ {
		if name, value, _ := strings.Cut(pair, "="); !strings.HasPrefix(name, config.EnvPrefix) {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// FlagText returns the value of a flag as it would be typed.
func FlagText(f *pflag.Flag) string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return strings.Join(list.GetSlice(), ",")
	}
	return f.Value.String()
}

// Absolute makes a path absolute, unless it is empty.
func Absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// CheckAddresses finds settings that were copied from another node. It cannot check the ports, which may still be in use.
func CheckAddresses(h system.Host, urls []string) error {
	for _, url := range urls {
		u, err := endpoint.ParseURL(url)
		if err != nil || u.Network() != "tcp" {
			continue
		}
		host, _, _ := net.SplitHostPort(u.Address)
		l, err := h.OS().Listen(context.Background(), net.ListenConfig{}, "tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return fmt.Errorf("this machine cannot listen on %s: %w", url, err)
		}
		_ = l.Close()
	}
	return nil
}
