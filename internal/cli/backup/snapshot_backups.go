package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// selection selects a state among backups.
type selection struct {
	at                 string
	revision, timeline int64
}

func (s *selection) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.at, "at", "", "restore the state at this `time`, or the last scheduled snapshot before it: "+cli.TimeFormats)
	f.Int64Var(&s.revision, "revision", 0, "restore the state at this `revision` of a continuous backup")
	f.Int64Var(&s.timeline, "timeline", 0, "restore from the timeline with this `number` (default: the newest one that has the state)")
}

// query parses the flags. If several nodes need the same state, it must not depend on when each is restored.
func (s *selection) query(cmd *cobra.Command, severalNodes bool) (q continuous.Query, err error) {
	q.Revision, q.Timeline = s.revision, s.timeline
	switch typed := cmd.Flags().Changed; {
	case typed("at") && typed("revision"):
		return q, config.Usagef("use --at or --revision, not both")
	case typed("revision") && s.revision < 1, typed("timeline") && s.timeline < 1:
		return q, config.Usagef("--revision and --timeline take a positive number, which keelson snapshot status shows")
	case typed("at"):
		if q.At, err = cli.ParseTime(s.at, time.Now()); err == nil && q.At.After(time.Now()) {
			err = config.Usagef("--at %s is in the future: check the time zone, or leave out --at for the newest state", q.At.Format(time.RFC3339))
		} else {
			cli.NoteYesterday(cmd)
		}
		if _, relative := cli.Ago(s.at); relative && severalNodes {
			err = config.Usagef("--at %q would select a different state on each node: restore all of them with --at=%s", s.at, q.At.Format(time.RFC3339))
		}
	}
	return q, err
}

// locate resolves the argument of restore to a continuous backup, or else to one snapshot.
func locate(ctx context.Context, cmd *cobra.Command, text string, q continuous.Query) (catalog, cli.Location, error) {
	found, err := findBackups(ctx, cmd, text)
	selects := q != continuous.Query{}
	switch {
	case err != nil && (selects || !errors.Is(err, cli.ErrUnlisted)):
		return found, cli.Location{}, err
	case found.Log != nil:
		return found, cli.Location{Address: text}, nil
	case len(found.Files) > 0 && q.Revision == 0 && q.Timeline == 0:
		if text, err = found.newestSnapshot(ctx, q.At); err != nil {
			return found, cli.Location{}, err
		}
	case len(found.Files) > 0:
		return found, cli.Location{}, config.Usagef("%s has only snapshots, so --revision and --timeline do not apply: use --at, or name one snapshot", text)
	case selects:
		return found, cli.Location{}, config.Usagef("%s is not a continuous backup, so --at, --revision and --timeline cannot select a state: check the path or prefix", text)
	}
	from, err := cli.ParseLocation(text) // for etcd's data directory, this is the file in it
	if err == nil && from.Kind != cli.KindFile && from.Kind != cli.KindS3 {
		err = config.Usagef("%s is not a file in etcd's format, and has no backups: name a snapshot, or the data directory of a stopped etcd; for other places use keelson import. "+
			"If it should have backups, check the path, and that its volume is mounted", from)
	}
	return found, from, err
}

// newestSnapshot returns the path or URL of the newest scheduled snapshot that is not after at, which may be zero.
// It is for locations without a continuous backup.
func (c catalog) newestSnapshot(ctx context.Context, at time.Time) (string, error) {
	pathOf := func(file string) string { return strings.TrimPrefix(file, "file://") }
	picked, err := c.Pick(ctx, restore.Request{Query: continuous.Query{At: at}, AnyStore: true})
	switch two, hasRival := errors.AsType[*restore.RivalError](err); {
	case errors.Is(err, restore.ErrTooEarly):
		return "", fmt.Errorf("there is no snapshot from %s or earlier", at.Format(time.RFC3339))
	case !hasRival:
		return pathOf(picked.File), err
	case two.Rival.ID != two.Newest.ID:
		return "", config.Usagef("there are snapshots of different data, with the IDs %s and %s: name one snapshot",
			min(two.Newest.ID, two.Rival.ID), max(two.Newest.ID, two.Rival.ID))
	default:
		return "", config.Usagef("%s has the highest revision, but %s was made later, as after --force-new-cluster or a change of the clock: name one snapshot",
			pathOf(two.NewestFile), pathOf(two.RivalFile))
	}
}

// readContinuous returns the selected state.
func (r *restoreCommand) readContinuous(ctx context.Context, cmd *cobra.Command, c catalog, to cli.Location) (restore.Source, error) {
	defer waiting.For(ctx, "reading the backup: it is large, or its storage is slow").End()
	r.query.Aside = to.TempDir()
	picked, err := c.Pick(ctx, restore.Request{Query: r.query, KeepLog: true})
	if err != nil {
		return restore.Source{}, fmt.Errorf("nothing was changed: %w", err)
	}
	src := picked.State
	for _, warning := range src.Warnings {
		cli.Warnf(cmd, "%s", warning)
	}
	cli.Printf(cmd, "selected timeline %d, revision %d, from %s", src.Timeline, src.State().Revision, src.Time.Format(time.RFC3339))
	return restore.FromLog(src, c.LogAt, c.Catalog), nil
}

// noteOrigin names the origin of a backup, if that is recorded.
func noteOrigin(cmd *cobra.Command, r lineage.Record) {
	if r.Seq > 0 {
		cli.Notef(cmd, "the backup's origin is %s", r.Origin())
	}
}

// printTimelines is keelson snapshot status for a continuous backup.
func printTimelines(ctx context.Context, cmd *cobra.Command, b *continuous.Backup, format string) error {
	timelines, err := b.Status(ctx)
	if err != nil {
		return err
	}
	if err := b.CheckVanished(); err != nil {
		cli.Warnf(cmd, "%v", err)
	}
	if cmd.Flags().Changed("backup-identity-file") {
		cli.Notef(cmd, "status does not test the private key of a continuous backup: keelson restore --dry-run does")
	}
	var problems []error
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	rows := "TIMELINE\tFROM\tREVISION\tTO\tREVISION\tFULL COPIES\tSIZE\tENCRYPTED\tBEGAN WITH\n"
	for _, warning := range continuous.Losses(timelines) {
		cli.Warnf(cmd, "%s", warning)
	}
	for _, t := range timelines {
		window := "-\t-\t-\t-"
		if t.Restorable() {
			from := t.Oldest
			window = fmt.Sprintf("%s\t%d\t%s\t%d", from.Time.Format(time.RFC3339), from.Revision, t.Newest.Time.Format(time.RFC3339), t.Newest.Revision)
		}
		encrypted := fmt.Sprint(t.Encrypted)
		if t.PartlyEncrypted {
			encrypted = "partly"
		}
		rows += fmt.Sprintf("%d\t%s\t%d\t%s\t%s\t%s\n", t.Number, window, len(t.FullCopies), humanize.Bytes(uint64(t.Bytes)), encrypted, t.Reason)
		if t.Problem != "" {
			problems = append(problems, fmt.Errorf("timeline %d: %s", t.Number, t.Problem))
		} else if !t.Restorable() && t.Number == timelines[len(timelines)-1].Number {
			problems = append(problems, fmt.Errorf("timeline %d cannot be restored until its server has uploaded the first full copy", t.Number))
		}
	}
	if format == "json" {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(timelines)
	} else if _, err = table.Write([]byte(rows)); err == nil {
		err = table.Flush()
	}
	return errors.Join(append(problems, err)...)
}
