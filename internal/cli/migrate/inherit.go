package migrate

import (
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/cluster/join"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// LetInherit lets a server finish the work of a keelson join that has run before the cluster existed.
// The server was started with args and environ, and has loaded flags.
func LetInherit(flags *cli.DataFlags, args, environ []string) {
	c := flags.Config
	if c.ConfigFile == "" || c.Server.DataDir == "" || !generated.Inherits(c.ConfigFile) {
		return
	}
	// The server starts again after it has inherited, so the copy exists before the node joins.
	if err := generated.CopyInherited(c.ConfigFile, filepath.Join(c.Server.DataDir, layout.Inherited)); err != nil {
		c.Warnings = append(c.Warnings, fmt.Sprintf("the backup settings that this node has taken over would be lost with its data directory: "+
			"let the service write to the directory %s, and restart keelson (%v)", generated.CopyDir(c.ConfigFile), err))
	}
	service := &installed.Service{Args: args, Environ: environ}
	m := &switchover.Machine{
		Host: c.Server.Host, Root: c.Server.Host.Path(""), DataDir: c.Server.DataDir, ConfigFile: c.ConfigFile,
		HasS3Keys:     s3config.HasKeys(environ) || flags.Flags.Changed("snapshot-s3-env-file"),
		HasSetting:    func(name string) bool { return isChosen(flags, name) },
		Setting:       func(name string) string { return cli.FlagText(flags.Flags.Lookup(name)) },
		CheckSettings: func(added [][2]string) error { return checkSettings(c.Server.Host, service, added) },
	}
	c.Server.Inherit = func(peerURL string, shared map[string]string) error { return join.Inherit(m, peerURL, shared) }
}
