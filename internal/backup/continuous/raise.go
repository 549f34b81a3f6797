package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// ceiling returns the highest revision that the backup knows of, and a jump that exceeds the
// writes that can have followed without being shipped.
func (b *Backup) ceiling(ctx context.Context) (shipped, known, jump int64, err error) {
	all, err := b.Timelines(ctx)
	if err != nil || len(all) == 0 {
		return 0, 0, 0, cmp.Or(err, ErrNoBackup)
	}
	highest := slices.MaxFunc(all, func(a, b Timeline) int { return cmp.Compare(a.Newest.Revision, b.Newest.Revision) }).Newest
	known = highest.Revision
	for _, r := range b.restores {
		known = max(known, r.revision)
	}
	return highest.Revision, known, bump.ForAge(time.Since(highest.Time)), nil
}

// RaisedRevision returns a revision above all that clients can have seen, including writes that
// were never shipped, and above the data that is replaced. For the nodes of a cluster, use PlanCluster.
//
// If the last restore was a cluster's, nodes that have not taken part must not join it afterwards.
// So unless dryRun is set, it then leaves a note.
func (b *Backup) RaisedRevision(ctx context.Context, replaced int64, dryRun bool) (int64, error) {
	shipped, known, jump, err := b.ceiling(ctx)
	raised := known + jump
	if replaced >= raised {
		raised = replaced + bump.Restore
	}
	if known > shipped && !dryRun {
		_ = mark(ctx, b.bucket, restoreNote{revision: raised}.name()) // a single server needs no right to write
	}
	return raised, err
}

// Unshipped returns how many of the newest revisions of some data the backup lacks. If the data was
// raised since it last shipped, only those after its compact revision are known to be writes.
func (b *Backup) Unshipped(ctx context.Context, revision, compacted int64) (count int64, exact bool, err error) {
	all, err := b.Timelines(ctx)
	shipped := int64(1)
	for _, t := range all {
		if t.Restorable() && t.start.Revision <= revision && shipped != revision {
			shipped = t.Newest.Revision
		}
	}
	if bump.IsRestore(shipped, revision) {
		return revision - max(compacted, shipped), false, err
	}
	return max(revision-shipped, 0), true, err
}

// restoreNote records that a cluster, or one of its nodes, was restored at a revision.
type restoreNote struct {
	revision int64
	cluster  int64 // a hash of what the nodes have in common
	node     int64 // a hash of its name; 0 for the cluster
}

func (r restoreNote) name() string { return fmt.Sprintf(restoreName, r.revision, r.cluster, r.node) }

// ClusterRestore is the restore of one node of a cluster.
//
// The nodes must agree on the revision, so the time alone cannot tell one restore from the next.
// They leave notes in the backup instead: a node joins the newest restore, unless it has already
// taken part. A majority is needed to serve, so a majority cannot get a served revision again.
type ClusterRestore struct {
	Revision int64
	Repeated bool // the other nodes may have been restored already, at a lower revision

	bucket objstore.Bucket
	note   restoreNote
}

// PlanCluster chooses the revision for a node. cluster describes all that the nodes have in common,
// and extra is the operator's addition. It changes nothing.
func (b *Backup) PlanCluster(ctx context.Context, cluster, node string, extra int64) (*ClusterRestore, error) {
	shipped, known, jump, err := b.ceiling(ctx)
	if err != nil {
		return nil, err
	}
	hash := func(text string) int64 { return int64(crc32.Checksum([]byte(text), castagnoli)) + 1 }
	note := restoreNote{known, hash(fmt.Sprint(extra, " ", cluster)), hash(node)}
	begun := known > shipped && slices.Contains(b.restores, restoreNote{known, note.cluster, 0})
	repeated := begun && slices.Contains(b.restores, note)
	if !begun || repeated {
		if note.revision, err = bump.Add(known+bump.ForCluster(jump), extra); err != nil {
			return nil, err
		}
	}
	return &ClusterRestore{Revision: note.revision, Repeated: repeated, bucket: b.bucket, note: note}, nil
}

// Begin records the revision, before any data has it.
func (r *ClusterRestore) Begin(ctx context.Context) error {
	return r.write(ctx, restoreNote{r.Revision, r.note.cluster, 0})
}

// Finish records that the node has its data. Until then, it can try again at the same revision.
func (r *ClusterRestore) Finish(ctx context.Context) error { return r.write(ctx, r.note) }

func (r *ClusterRestore) write(ctx context.Context, note restoreNote) error {
	return mark(ctx, r.bucket, note.name())
}

// mark creates an object of which only the name matters, unless it exists.
func mark(ctx context.Context, b objstore.Bucket, name string) error {
	if err := b.Create(ctx, name, frame{header: header{Name: name}}.encode()); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
