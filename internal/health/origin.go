package health

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/units"
)

// Origin says where a server's data comes from.
type Origin struct {
	Lineage      string          `json:"lineage,omitempty"`
	Series       string          `json:"backup_id,omitempty"`
	Notices      []notice.Notice `json:"notices,omitempty"`
	Acknowledged []string        `json:"acknowledged,omitempty"`      // keys of notices that other servers may still report
	Mixed        bool            `json:"mixed,omitempty"`             // other stores have snapshots in the same location
	Inherited    time.Time       `json:"inherited_snapshot,omitzero"` // the newest from before a restore or move, until the data has its own
	Restored     bool            `json:"restored,omitempty"`          // the data comes from a backup
	Unread       bool            `json:"unread,omitempty"`            // no backup location has answered yet
	Anonymous    bool            `json:"anonymous,omitempty"`         // it may restore only its own backups, and cannot recognize them
	Leftovers    []string        `json:"leftovers,omitempty"`         // earlier IDs whose snapshots never expire, the oldest first
	Earlier      []string        `json:"earlier,omitempty"`           // the IDs that the data has had before; only for AskEarlier
}

// siteID tells independent stores apart, which the cluster ID does not. It is the ID of the backups, which is the
// name of the data unless that is a copy of another site's disk. So it changes with a restore.
func (p *Reporter) siteID(origin *Origin) string {
	if origin != nil && origin.Series != "" {
		return origin.Series
	}
	if p.DataName == nil {
		return ""
	}
	return p.DataName()
}

// AskEarlier returns the IDs that the data with this ID has had before, according to the other nodes.
func (p *Reporter) AskEarlier(ctx context.Context, series string) (all []string) {
	for _, peer := range p.askSettings(ctx) {
		if peer.Origin != nil && peer.Origin.Series == series {
			all = append(all, peer.Origin.Earlier...)
		}
	}
	return all
}

const acknowledgeKey = "keelson-acknowledge"

// Acknowledging makes Ask clear the notices of Origin on all servers first.
func Acknowledging(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, acknowledgeKey, "true")
}

// acknowledge obeys Acknowledging, and returns a context that passes it on to the other nodes.
func (p *Reporter) acknowledge(ctx context.Context, tenant string) (context.Context, error) {
	if len(metadata.ValueFromIncomingContext(ctx, acknowledgeKey)) == 0 {
		return ctx, nil
	}
	if tenant != "" {
		return ctx, auth.ErrPermissionDenied
	}
	storing, cancel := share(ctx, 0.4)
	defer cancel()
	p.Acknowledge(storing)
	return Acknowledging(ctx), nil
}

// judgeOrigin reports each notice once, however many servers have it.
func (r *Report) judgeOrigin() {
	var seen, neighbors []string
	for _, n := range r.Nodes {
		if n.Origin != nil {
			seen = append(seen, n.Origin.Acknowledged...)
		}
	}
	var sharing *Node
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if n.Origin == nil {
			continue
		}
		if n.Origin.Unread {
			r.add(CodeOriginUnknown, n, n.Label()+" has not been able to check yet whether its data comes from a restore.",
				"Wait a moment. If this stays, check that the backup location answers.").Unknown = true
		}
		r.judgeIdentity(n)
		for _, open := range n.Origin.Notices {
			open = r.freshest(open)
			switch {
			case slices.Contains(seen, open.Key()):
			case open.Kind == notice.Shared:
				sharing = n
				neighbors = append(neighbors, open.Origin)
			case open.Kind == notice.Behind:
				r.warn(CodeCopyBehind, nil, fmt.Sprintf("Another copy of this data has backed up later writes, until %s: %s.", stateOf(open), open.Origin),
					"If this is a separate site, give it its own backup location, and run keelson status --acknowledge. "+
						"If it replaces that one, "+howToRestore(open)+atStake(open))
			default:
				text, next := r.explain(open)
				namesLater := open.Kind == notice.Rollback || open.Kind == notice.Unrestored
				if namesLater && len(r.Nodes) > 1 && filepath.IsAbs(open.Backup) {
					text += " That backup is on " + n.Label() + "."
				}
				if n.Origin.Mixed && n.Backup != nil {
					text += " Other stores also have snapshots in " + n.Backup.Location + ", so check the origin of any that you restore."
				}
				r.add(Code(open.Kind), nil, text, next+" To accept the current data, run: keelson status --acknowledge")
			}
			seen = append(seen, open.Key())
		}
	}
	if sharing != nil && sharing.Backup != nil {
		r.warn(CodeSharedLocation, sharing, fmt.Sprintf("%s also has the snapshots of %s, such as %s, so a replacement machine cannot tell which to restore.",
			sharing.Backup.Location, plural(len(neighbors), "other store"), neighbors[0]),
			"Give each store its own --snapshot-dir, or accept this with keelson status --acknowledge.")
	}
}

// freshest prefers the answering server's count for a notice, because other instances publish theirs with a delay.
func (r *Report) freshest(n notice.Notice) notice.Notice {
	if via := r.Node(r.Via); via != nil && via.Origin != nil {
		if i := slices.IndexFunc(via.Origin.Notices, n.Is); i >= 0 {
			n.Base, n.Changed = via.Origin.Notices[i].Base, via.Origin.Notices[i].Changed
		}
	}
	return n
}

// maxLeftovers is as many as the default retention keeps.
const maxLeftovers = 7

// judgeIdentity warns of a machine that cannot be recognized.
func (r *Report) judgeIdentity(n *Node) {
	if n.Origin.Anonymous {
		r.warn(CodeAnonymousMachine, n, "It runs in a container that looks like any other, so it would not restore its backups at startup.",
			"Set --machine-name to a name that only this server has.")
	}
	if old := n.Origin.Leftovers; len(old) > maxLeftovers && n.Backup != nil {
		r.warn(CodeLeftoverSnapshots, n, fmt.Sprintf("%s has snapshots of %d earlier machines or stores, which never expire.", n.Backup.Location, len(old)),
			"If the host name or the machine ID changes often, set --machine-name. To delete those snapshots, run: keelson snapshot retire "+
				shellquote.Path(n.Backup.Location)+shellquote.Words(old...))
	}
}

// RestoreArguments selects the backup of a notice for keelson restore, quoted for a shell.
func RestoreArguments(n notice.Notice) string {
	if n.Timeline == 0 {
		return shellquote.Path(n.Backup)
	}
	return fmt.Sprintf("%s --timeline=%d", shellquote.Path(n.Backup), n.Timeline)
}

func howToRestore(n notice.Notice) string {
	return "stop keelson and run: keelson restore " + RestoreArguments(n) + " (it shows a plan first)."
}

// atStake follows the advice to go back to other data.
func atStake(n notice.Notice) string {
	count := ""
	if n.Changed != nil && n.Base != 0 { // earlier releases record neither
		count = " (" + plural(*n.Changed, "changed key") + " so far, plus deletions)"
	}
	return " Going back discards the newer writes" + count + "; accepting the current data keeps them."
}

// discardsAll follows the advice to restore over data that began empty.
func (n *Node) discardsAll() string {
	what := "what was"
	if n.Keys != nil {
		what = "the " + plural(*n.Keys, "key")
	}
	return "A restore discards " + what + " written since the empty start, but keeps a copy."
}

func stateOf(n notice.Notice) string { return n.State.Local().Format(time.RFC3339) }

func (r *Report) explain(n notice.Notice) (text, next string) {
	ago, state := units.Span(r.Time.Sub(n.Time)), stateOf(n)
	switch n.Kind {
	case notice.Rollback:
		return fmt.Sprintf("The data was rolled back: it lacks writes that its backup has, until %s (revision %d). "+
				"Clients were made to list again.", state, n.Revision),
			"To return to that state, " + howToRestore(n) + atStake(n)
	case notice.Unrestored:
		return explainUnrestored(n)
	case notice.Interim:
		how := "restore its backup with the ID " + n.Series + ", if keelson snapshot list shows one."
		if n.Backup != "" {
			how = howToRestore(n)
		}
		return fmt.Sprintf("This data was away, and other data took its place %s ago: %s. The writes that clients made there are missing here.", ago, n.Origin),
			"To return to the other data, correct --data-dir or --datastore, or " + how +
				" Otherwise restart kube-apiserver and the controllers." + atStake(n)
	case notice.ForeignRestore:
		return fmt.Sprintf("keelson found no data %s ago, and restored a backup of %s: %s. It has no writes after %s.", ago, n.Origin, n.Backup, state),
			"If that is the wrong data, stop keelson, correct its settings, and run keelson restore or keelson reset." + atStake(n)
	}
	loss := "Any writes after " + state + " are lost."
	if r.hasNewerBackup() {
		loss = "It has no writes after " + state + "."
	}
	return fmt.Sprintf("keelson found no data %s ago, and restored %s, whose origin is %s. %s", ago, n.Backup, n.Origin, loss),
		"If the data still exists, as on a volume that is not mounted, stop keelson and put it back." + atStake(n)
}

func (r *Report) hasNewerBackup() bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool {
		return n.Origin != nil && slices.ContainsFunc(n.Origin.Notices, func(o notice.Notice) bool { return o.Kind == notice.Unrestored })
	})
}

func explainUnrestored(n notice.Notice) (text, next string) {
	const kept = " It does not expire until you decide."
	name := n.Backup
	if n.Timeline != 0 {
		name = fmt.Sprintf("timeline %d of %s", n.Timeline, n.Backup)
	}
	if n.Damaged {
		return "The restore at startup passed over a damaged backup, which may have later writes: " + name + "." + kept,
			"If you can put an intact copy in its place, " + howToRestore(n) + atStake(n)
	}
	return fmt.Sprintf("A backup has writes that the restore at startup missed, until %s (revision %d): %s.%s", stateOf(n), n.Revision, name, kept),
		"To return to that state, " + howToRestore(n) + atStake(n)
}
