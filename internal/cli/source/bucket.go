package source

import (
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// AddSettingsFlag lets a command read the server's backups with the server's own settings, as restore does.
func (o *Flags) AddSettingsFlag() {
	o.settings = cli.NewDataFlags()
	file := o.settings.Flags.Lookup("config-file")
	file.Usage = "the server's configuration `file`, for the settings of its backups (default that of the installed service)"
	o.cmd.Flags().AddFlag(file)
}

// adoptSettings takes over the server's S3 settings, credentials and private keys, and reports whether it
// has. They must name each bucket among the locations, since a bucket's name alone could lead to another provider.
func (o *Flags) adoptSettings(locations []string) bool {
	if o.settings == nil {
		return o.adopted != nil
	}
	settings := o.settings
	o.settings = nil // they can be read only once
	service, environ, err := settings.FindService(cli.HostOf(o.cmd.Context()), o.environ)
	if err == nil {
		err = settings.Config.Read(settings.Flags, environ)
	}
	foreign := func(location string) bool { return objstore.IsS3(location) && !settings.UsesBucket(location) }
	if err == nil && slices.ContainsFunc(locations, foreign) {
		return false
	}
	if err == nil && service != nil {
		err = cli.ExportVariables(service)
	}
	if file := settings.Flags.Lookup(cli.IdentityFlag).Value.String(); err == nil && file != "" && !o.cmd.Flags().Changed(cli.IdentityFlag) {
		err = o.cmd.Flags().Set(cli.IdentityFlag, file)
	}
	if err != nil {
		cli.Warnf(o.cmd, "cannot use the server's settings for its backups: %s", escape(err.Error()))
		return false
	}
	o.adopted = settings
	return true
}

// withBucket returns the context for reading the sources. A user who has selected an account keeps it.
func (o *Flags) withBucket(ctx context.Context) context.Context {
	own := slices.ContainsFunc(o.environ, cli.SelectsStorage)
	if slices.ContainsFunc(o.From, objstore.IsS3) && (!own || o.cmd.Flags().Changed("config-file")) {
		o.adoptSettings(o.From)
	}
	if o.adopted == nil {
		return ctx
	}
	return o.adopted.WithS3(ctx)
}
