package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/savefile"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// saveCommand has the settings of keelson snapshot save.
type saveCommand struct {
	data    *cli.DataFlags
	server  cli.ServerFlags
	force   bool
	offline bool
	output  string
}

// saveReport is the JSON output.
type saveReport struct {
	Path     string `json:"path"`
	Source   string `json:"source"`
	Revision int64  `json:"revision,omitempty"`
	Size     int64  `json:"size_bytes"`
	Changed  bool   `json:"changed"` // always, since a save writes the file or fails
}

func newSave(environ []string) *cobra.Command {
	var s saveCommand
	cmd := &cobra.Command{
		Use:     "save FILE",
		Short:   "Save a snapshot of a server, or of keelson's data without one",
		Long:    saveHelp,
		Example: saveExamples,
		Args:    oneFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.offline = s.offline || s.data.Changed(); s.offline && s.server.Changed(cmd) {
				return config.Usagef("--endpoints reads from a server, but --data-dir, --datastore, --config-file and --offline read without one: use only one kind")
			}
			ctx, stop := cli.Interruptible(cmd)
			defer stop()
			if !s.offline {
				return s.fromServer(ctx, cmd, environ, args[0])
			}
			from, err := s.data.ExistingLocation(cmd, environ)
			if err != nil {
				return err
			}
			return s.fromData(ctx, cmd, from, args[0])
		},
	}
	s.server.AddWithEndpoints(cmd.Flags())
	s.data = cli.AddDataFlags(cmd)
	cmd.Flags().BoolVar(&s.offline, "offline", false, "read the data without a server: that of the installed service, or the location set by the server's environment variables")
	cmd.Flags().BoolVar(&s.force, "force", false, "replace an existing file")
	cli.AddOutput(cmd, &s.output, "simple")
	cli.AddWriteOut(cmd)
	return cmd
}

// fromServer saves the snapshot that the server streams.
func (s *saveCommand) fromServer(ctx context.Context, cmd *cobra.Command, environ []string, file string) error {
	if err := s.server.Complete(cmd, environ); err != nil {
		return err
	}
	if err := s.server.FindEndpoints(ctx, cmd, cli.DefaultAddress); err != nil {
		return err
	}
	if len(s.server.Endpoints) != 1 {
		return config.Usagef("--endpoints: name only one server: a snapshot comes from a single one")
	}
	began := time.Now()
	version := ""
	size, err := savefile.Write(file, s.force, func(part *os.File) error {
		client, leader, err := remote.Connect(ctx, s.server.Config, cli.ElectionWait)
		if errors.Is(err, remote.ErrNoLeader) {
			err = fmt.Errorf("%w; to save this node's data anyway, use a client certificate that names root, or stop the node and use --data-dir", err)
		}
		if err != nil {
			return err
		}
		begun := false
		status, err := client.Status(ctx, s.server.Endpoints[0])
		if err == nil {
			version = status.Version
			p := cli.StartByteProgress(cmd.ErrOrStderr(), "saving")
			p.Wait.End() // the client reports its waits
			err = remote.Fetch(ctx, client, func(size int64) (io.Writer, error) {
				begun = true
				return paced.NewWriter(part), durable.CheckRoom(filepath.Dir(file), size, 0)
			}, p.Update)
			p.End()
		}
		if err != nil && !leader && !begun && ctx.Err() == nil {
			err = fmt.Errorf("%w; if the server's PostgreSQL or MySQL database is still readable, use --offline, with its URL in KEELSON_DATASTORE", err)
		}
		if err == nil && !leader {
			cli.Warnf(cmd, "%s has %s: the snapshot has its local data, which may be stale", s.server.Endpoints[0], remote.ErrNoLeader)
		}
		return errors.Join(err, client.Close())
	})
	if err != nil {
		return copying.Interrupted(ctx, err, file)
	}
	if s.output == "json" {
		revision, err := revisionOf(ctx, cmd, file)
		if err != nil {
			cli.Warnf(cmd, "the snapshot is saved, but its revision cannot be read: %v", err)
		}
		return printSaved(cmd, file, s.server.Endpoints[0], revision, size)
	}
	cli.Printf(cmd, "saved %s: %s from %s, version %s; %s", file, printable.Bytes(size), s.server.Endpoints[0], version, time.Since(began).Round(10*time.Millisecond))
	return nil
}

// revisionOf reads the file, because a server does not say at which revision it has made a snapshot.
func revisionOf(ctx context.Context, cmd *cobra.Command, file string) (int64, error) {
	src, err := cli.VerifyPath(ctx, cmd, file)
	if err != nil {
		return 0, err
	}
	return src.State().Revision, src.Close()
}

func printSaved(cmd *cobra.Command, file, source string, revision, size int64) error {
	return cli.PrintJSON(cmd, saveReport{Path: cli.Absolute(file), Source: source, Revision: revision, Size: size, Changed: true})
}

// fromData saves keelson's data without a server.
func (s *saveCommand) fromData(ctx context.Context, cmd *cobra.Command, from cli.Location, file string) error {
	count, size, err := writeData(ctx, cmd, from, file, s.force, cli.QuietLogger(cmd))
	if err != nil {
		return copying.Interrupted(ctx, err, file)
	}
	if s.output == "json" {
		return printSaved(cmd, file, from.String(), count.State.Revision, size)
	}
	cli.Printf(cmd, "saved %s: %s from %s: revision %d, compacted %d, %s",
		file, printable.Bytes(size), from, count.State.Revision, count.State.Compacted, count)
	return nil
}

// writeData is fromData without the report.
func writeData(
	ctx context.Context, cmd *cobra.Command, from cli.Location, file string, force bool, log *logrus.Entry,
) (count *copying.Tally, size int64, err error) {
	size, err = savefile.Write(file, force, func(part *os.File) (err error) {
		wait := from.StartWait(ctx)
		src, err := from.Data.Source(ctx, driver.SourceOptions{Logger: log})
		wait.End()
		if err != nil {
			return err
		}
		count, err = copying.WriteSnapshot(ctx, cmd, src, part, etcdfile.DefaultVersion, "saving")
		return err
	})
	return count, size, err
}
