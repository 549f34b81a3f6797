package status

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

const resizeHelp = `Resize sets how many voting nodes the cluster should have. It restarts no node, and adds or
removes none. A machine whose Node was deleted gets its place back only while the cluster has
fewer voters than its size.`

// resizeReport is the JSON output.
type resizeReport struct {
	Size    int  `json:"size"`
	Changed bool `json:"changed"`
}

func newResize(environ []string) *cobra.Command {
	cmd := &cobra.Command{Use: "resize NUMBER", Short: "Set the size of a cluster", Long: resizeHelp}
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	f := addFlags(cmd, removalTimeout)
	cli.AddOutput(cmd, &f.output)
	dryRun := cmd.Flags().Bool("dry-run", false, "show the present size, but change nothing")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		size := 0
		if len(args) == 1 {
			size, _ = strconv.Atoi(args[0]) // 0 is refused
		}
		if size < 1 || size > roster.MaxSize {
			return config.Usagef("give the number of nodes, from 1 to %d, such as: keelson member resize 3", roster.MaxSize)
		}
		ctx, cancel := cli.Interruptible(cmd)
		defer cancel()
		p, err := f.prober(ctx, cmd, environ)
		if err != nil {
			return err
		}
		ctx, stop := context.WithTimeout(ctx, f.timeout)
		defer stop()
		to := roster.Resize{Size: size}
		if *dryRun {
			to.Size = 0
		}
		before, err := resize(ctx, p.Config, to)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("the cluster now has the size %d\n", size)
		switch {
		case before.Size == size:
			text = fmt.Sprintf("the cluster already has the size %d; nothing was changed\n", size)
		case *dryRun:
			text = fmt.Sprintf("would change the size from %d to %d; nothing was changed\n", before.Size, size)
		}
		return f.print(cmd, resizeReport{Size: size, Changed: before.Size != size && !*dryRun}, text)
	}
	return cmd
}

// resize repeats the request during an election. It returns the roster as it was before.
func resize(ctx context.Context, c remote.Config, to roster.Resize) (before roster.Roster, _ error) {
	client, err := remote.Dial(ctx, c)
	if err != nil {
		return before, err
	}
	defer func() { _ = client.Close() }() // the outcome is known by then
	for {
		if before, err = askRoster(ctx, client.ActiveConnection(), to); err == nil {
			break
		}
		refusal := explainRefusal(err)
		if _, isOpen := errors.AsType[transient](refusal); !isOpen {
			return before, refusal
		}
		if !jobs.Sleep(ctx, retryPause) {
			return before, fmt.Errorf("%w\nit is unknown whether the size was changed: see keelson status, and run this command again", refusal)
		}
	}
	if !before.Exists() {
		return before, errors.New("nothing was changed: only a cluster has a size, " +
			"and records it once all its members answer and run this release")
	}
	return before, nil
}

// askRoster is roster.Ask for any server. An older release has no roster, and neither has a server without peers.
func askRoster(ctx context.Context, conn *grpc.ClientConn, to roster.Resize) (roster.Roster, error) {
	before, err := roster.Ask(ctx, conn, to)
	if grpcstatus.Code(err) == codes.Unimplemented {
		return roster.Roster{}, nil
	}
	return before, err
}
