package source

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// reach is how far back a source's history goes, and where older versions are.
type reach struct {
	off     bool      // keelson retains no history
	none    bool      // stored data has none, whatever the settings of its server
	whole   bool      // nothing is compacted
	oldest  time.Time // of the retained history; zero if unknown
	backups []string  // the locations of the server's backups
	away    bool      // a directory among them may be on another machine, or is not readable
}

// reportTimeout limits the wait for a server's health report.
const reportTimeout = 15 * time.Second

var localAddress = regexp.MustCompile(`^(unixs?:|(https?://)?(localhost|127\.0\.0\.1|\[::1\]):)[^,]*$`)

// reach asks the server. Only keelson answers, and the answer is only advice, so errors are ignored.
func (o *Reader) reach(ctx context.Context) (r reach) {
	_, compacted := o.Revisions()
	if o.session == nil || o.Joined {
		return reach{none: o.unarchived && !o.Joined && compacted > 1}
	}
	ctx, cancel := context.WithTimeout(health.WithoutWitness(ctx), reportTimeout)
	defer cancel()
	report, err := health.Ask(ctx, o.session.ActiveConnection(), false)
	if err != nil {
		return r
	}
	// Backups do not help if nothing is compacted, if they were added, for the newest state, or in a diff of two locations.
	if r = reachOf(report); compacted <= 1 || len(o.flags.From) > 1 || o.flags.window == onlyNewest || o.OtherSide != nil {
		r.backups = nil
	}
	r.whole = compacted <= 1
	for _, dir := range slices.DeleteFunc(slices.Clone(r.backups), objstore.IsS3) {
		if strings.HasSuffix(dir, "-*") {
			dir = filepath.Dir(dir)
		}
		files, err := os.ReadDir(dir)
		r.away = r.away || err != nil || len(files) == 0 || !localAddress.MatchString(o.Location.Address)
	}
	return r
}

func reachOf(report *health.Report) (r reach) {
	if self := report.Node(report.Via); self.Archive != nil {
		r.oldest = self.Archive.Oldest
	} else {
		r.off = self.Protection != nil // older releases report neither
	}
	for _, n := range report.Nodes {
		if c := n.Continuous; c != nil && c.Location != "" && c.Restorable && !c.Conflict {
			r.backups = append(r.backups, c.Location)
		}
		if b := n.Backup; b != nil && b.Location != "" && !b.Last.IsZero() {
			location := b.Location
			if n.Origin != nil && n.Origin.Mixed {
				location += "/" + inventory.Prefix + n.Origin.Series + "-*"
			}
			r.backups = append(r.backups, location)
		}
	}
	slices.Sort(r.backups)
	r.backups = slices.Compact(r.backups)
	return r
}

// explain returns lines that each begin with a line break. command reads the backups.
func (r reach) explain(command string) (text string) {
	switch {
	case r.off:
		text = "\nThe history is off, so each compaction discards deleted objects and old versions. " +
			"To keep them from now on, start the server with --history-retention=24h."
	case r.none:
		text = "\nThe history ends at the last compaction. A server keeps a longer one with --history-retention=24h."
	case r.whole && r.oldest.IsZero():
		text = "\nThe history reaches back to the first write."
	case !r.oldest.IsZero():
		text = "\nThe history reaches back at least to " + query.LocalTime(r.oldest) + "."
	}
	if len(r.backups) == 0 {
		return text
	}
	if text += "\nTo search the server's backups as well, run this"; r.away {
		text += " on the machine that has them, as a user who can read them"
	}
	if slices.ContainsFunc(r.backups, objstore.IsS3) {
		text += " with the bucket's AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, outside AWS, AWS_ENDPOINT_URL_S3"
	}
	return text + ":\n  " + command
}

// Reach returns lines to append to a message: how far back the history goes, and how to search further.
func (o *Reader) Reach(ctx context.Context) string {
	r := o.reach(ctx)
	return r.explain(o.Command(r.backups...))
}

// Explain says what the history has, if err is about something that it lacks.
func (o *Reader) Explain(ctx context.Context, err error) error {
	if errors.Is(err, past.ErrFuture) {
		return advice.Hint(err, "; keelson log lists the revisions")
	}
	if !errors.Is(err, query.ErrNotStored) && !errors.Is(err, past.ErrCompacted) {
		return err
	}
	return advice.Hint(err, "%s", o.Reach(ctx))
}

// AddBackups makes the next Open read the server's backups as well, if they are directories on this
// machine, or buckets that its settings describe. With instead, they take the place of the retained history.
func (o *Reader) AddBackups(ctx context.Context, instead bool) bool {
	r := o.reach(ctx)
	if len(r.backups) == 0 || r.away || !o.flags.adoptSettings(r.backups) && slices.ContainsFunc(r.backups, objstore.IsS3) {
		return false
	}
	cli.Notef(o.cmd, "not in the server's history; searching its backups in %s", strings.Join(r.backups, " and "))
	o.flags.From, o.flags.searched = slices.Concat(o.From, r.backups), instead
	return true
}
