package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/printable"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// saveCommand has the settings of keelson snapshot save.
type saveCommand struct {
	data    *cli.DataFlags
	server  cli.ServerFlags
	force   bool
	offline bool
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
			from, err := s.data.Location(cmd, environ)
			if err != nil {
				return err
			}
			return s.fromData(ctx, cmd, from, args[0])
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringSliceVar(&s.server.Endpoints, "endpoints", []string{"127.0.0.1:2379"}, "the `server`: http://host:port, https://…, unix:///path")
	s.server.Add(cmd.Flags())
	s.data = cli.AddDataFlags(cmd)
	cmd.Flags().BoolVar(&s.offline, "offline", false, "read the data without a server, from the location set by the server's environment variables")
	cmd.Flags().BoolVar(&s.force, "force", false, "replace an existing file")
	return cmd
}

// fromServer saves the snapshot that the server streams.
func (s *saveCommand) fromServer(ctx context.Context, cmd *cobra.Command, environ []string, file string) error {
	if err := s.server.Complete(cmd.Flags(), environ); err != nil {
		return err
	}
	if !cmd.Flags().Changed("endpoints") {
		s.server.Endpoints = []string{cli.NearestServer(ctx, s.server.Config, s.server.Endpoints[0], cli.PackagedServer)}
	}
	if len(s.server.Endpoints) != 1 {
		return config.Usagef("--endpoints: name only one server: a snapshot comes from a single one")
	}
	s.server.Endpoints[0] = cli.ServerLocation(s.server.Endpoints[0]).Address
	began := time.Now()
	version := ""
	size, err := s.write(file, func(part *os.File) error {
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
				return part, durable.CheckRoom(filepath.Dir(file), size, 0)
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
		return interrupted(ctx, err, file)
	}
	cli.Printf(cmd, "saved %s: %s from %s, version %s; %s", file, printable.Bytes(size), s.server.Endpoints[0], version, time.Since(began).Round(10*time.Millisecond))
	return nil
}

// fromData saves keelson's data without a server.
func (s *saveCommand) fromData(ctx context.Context, cmd *cobra.Command, from cli.Location, file string) error {
	count, size, err := s.writeData(ctx, cmd, from, file, cli.QuietLogger(cmd))
	if err != nil {
		return interrupted(ctx, err, file)
	}
	cli.Printf(cmd, "saved %s: %s from %s: revision %d, compacted %d, %s", file, printable.Bytes(size), from, count.state.Revision, count.state.Compacted, count)
	return nil
}

// writeData is fromData without the report.
func (s *saveCommand) writeData(ctx context.Context, cmd *cobra.Command, from cli.Location, file string, log *logrus.Entry) (count *tally, size int64, err error) {
	size, err = s.write(file, func(part *os.File) (err error) {
		wait := from.StartWait(ctx)
		src, err := from.Data.Source(ctx, snapshot.Aside{}, log)
		wait.End()
		if err != nil {
			return err
		}
		count, err = writeSnapshot(ctx, cmd, src, part, etcdfile.DefaultVersion, "saving")
		return err
	})
	return count, size, err
}

// writeSnapshot copies src to file in the format of the given etcd version, and closes src.
func writeSnapshot(ctx context.Context, cmd *cobra.Command, src snapshot.Source, file *os.File, version, verb string) (_ *tally, err error) {
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := (cli.Location{Kind: cli.KindFile, Address: file.Name()}).CheckSpace(src.State()); err != nil {
		return nil, err
	}
	return copyAll(ctx, cmd, src, etcdfile.NewWriter(file, etcdfile.Options{Version: version}), verb)
}

// interrupted returns err or, if a signal has ended ctx, a clearer error.
func interrupted(ctx context.Context, err error, file string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: %s was not written", file)
	}
	return err
}

// write lets fill write a temporary file, and renames it to file when it is durable. It
// returns the file's size.
func (s *saveCommand) write(file string, fill func(part *os.File) error) (int64, error) {
	if err := s.checkWritable(file); err != nil {
		return 0, err
	}
	part, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".part-*")
	if err != nil {
		return 0, err
	}
	size, err := s.fill(part, file, fill)
	if err != nil {
		return 0, errors.Join(err, os.Remove(part.Name()))
	}
	return size, durable.Sync(filepath.Dir(file))
}

// fill is the part of write after the temporary file was created.
func (s *saveCommand) fill(part *os.File, file string, fill func(part *os.File) error) (size int64, err error) {
	if err = fill(part); err == nil {
		err = part.Sync()
	}
	info, statErr := part.Stat()
	if err := errors.Join(err, statErr, part.Close()); err != nil {
		return 0, err
	}
	if err := s.checkWritable(file); err != nil {
		return 0, err
	}
	return info.Size(), os.Rename(part.Name(), file)
}

// checkWritable returns an error if file must not be replaced, or cannot be created.
func (s *saveCommand) checkWritable(file string) error {
	if file == "-" {
		return errors.New("a snapshot cannot go to stdout: it must be synced and verified in a file; for a file with the name - write ./-")
	}
	if isDatabaseFile(file) {
		return fmt.Errorf("%s is a file of a SQLite database, such as that of a data directory, so a snapshot never replaces it: choose another name", file)
	}
	if isServerFile(file) {
		return fmt.Errorf("%s is among a server's own files, such as its Raft log or history, so no snapshot is written there: choose another location", file)
	}
	info, err := os.Lstat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !os.IsPathSeparator(file[len(file)-1]):
		if _, err := os.Stat(filepath.Dir(file)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist: create it first", filepath.Dir(file))
		}
		return nil
	case errors.Is(err, fs.ErrNotExist), err == nil && info.IsDir():
		return fmt.Errorf("%s is a directory: name a file in it", file)
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file, so it is not replaced: choose another name", file)
	case !s.force:
		return fmt.Errorf("%s already exists: choose another name, or replace it with --force", file)
	}
	return nil
}

// isDatabaseFile reports whether file is a SQLite database, or has the name of a file that
// belongs to one. The name alone proves nothing: backups are called keelson.db, too.
func isDatabaseFile(file string) bool {
	for _, suffix := range []string{"", "-wal", "-shm", "-journal", "-batches", "-lazy", ".lock"} {
		if database, ok := strings.CutSuffix(file, suffix); ok {
			_, err := os.Lstat(database + "-wal") // the database's header may be damaged
			if err == nil || kine.IsFile(database) {
				return true
			}
		}
	}
	return false
}
