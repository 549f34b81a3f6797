package copying

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/repair"
)

// Replaced describes the data that a command is about to replace. It is often missing or damaged.
type Replaced struct {
	check.Report
	Exists   bool
	Member   bool   // of a cluster with other nodes
	Obstacle string // why it may be impossible to open
}

// InspectReplaced changes nothing, unlike opening the data.
func InspectReplaced(ctx context.Context, cmd *cobra.Command, at cli.Location) (old Replaced) {
	target, err := at.Target(&driver.Config{Logger: ReplacedLogger(cmd)}, false)
	if err != nil {
		return old
	}
	defer at.StartWait(ctx).End()
	occupied := target.Check(ctx)
	if occupied == nil {
		return old
	}
	old.Exists, old.Member = true, at.Directory() != "" && layout.Inspect(at.Directory()).Marker == layout.Shared
	report, err := at.Data.Check(ctx, nil)
	if err == nil {
		old.Report = *report
	}
	switch {
	case errors.Is(err, eventlog.ErrLocked), errors.Is(occupied, datalog.ErrInUse):
		old.Obstacle = "in use"
	case err != nil:
		old.Obstacle = "unreadable"
	case old.Incomplete:
		old.Obstacle = "its last writes are only in its Raft log"
	case !old.Clean():
		old.Obstacle = "damaged"
	}
	return old
}

// WarnIfAuthOff warns if src is open data that replaces protected data. If the later state is unknown,
// a change of users or roles in src is the only sign that it was protected.
func WarnIfAuthOff(cmd *cobra.Command, old Replaced, goesBack bool, src snapshot.Source) {
	unknown := old.Obstacle != "" || !old.Exists && goesBack
	if state := src.State(); !state.Auth.Enabled() && (old.AuthEnabled || unknown && state.Auth.Revision() > 1) {
		cli.Warnf(cmd, "%s", repair.AuthOff)
	}
}
