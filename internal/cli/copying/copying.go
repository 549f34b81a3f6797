// Package copying has what the commands of packages backup and transfer share: a copy that counts
// its records and shows progress, and the warnings about the data that a copy replaces.
package copying

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
)

// Copy copies everything from src to sink. If sink is nil, it only counts.
func Copy(ctx context.Context, cmd *cobra.Command, src snapshot.Source, sink snapshot.Sink, verb string) (*Tally, error) {
	count := newTally(sink)
	bar := cli.StartProgress(cmd.ErrOrStderr(), verb, src.State().Records)
	_, err := snapshot.Copy(ctx, count, src, bar.Report)
	bar.End()
	return count, err
}

// WriteSnapshot copies src to file in the format of the given etcd version, and closes src.
func WriteSnapshot(
	ctx context.Context, cmd *cobra.Command, src snapshot.Source, file *os.File, version, verb string,
) (_ *Tally, err error) {
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := (cli.Location{Kind: cli.KindFile, Address: file.Name()}).CheckSpace(src.State()); err != nil {
		return nil, err
	}
	return Copy(ctx, cmd, src, etcdfile.NewWriter(file, etcdfile.Options{Version: version}), verb)
}

// Interrupted returns err or, if a signal has ended ctx, a clearer error.
func Interrupted(ctx context.Context, err error, file string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: %s was not written", file)
	}
	return err
}

// WouldRefuse returns the error of a dry run that has read everything, but would not be
// allowed to write.
func WouldRefuse(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the command would currently be refused: %w", err)
}
