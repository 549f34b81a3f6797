package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// backupMemory is how long a waiting node trusts what it has read in its backup location.
const backupMemory = 5 * time.Second

// backupState is what an empty node has found in its backup location. The node with the highest founds
// the cluster, or says why it cannot. The numbers are a wire format.
type backupState int

const (
	backupUntold  backupState = iota // a node with --initial-cluster or an older keelson; neither ranks backups
	backupNone                       // or the node has no --restore-if-empty
	backupBarred                     // there is one, but this node may not restore it
	backupFound                      // the newest ranks first
	backupUnknown                    // not read yet, or unreadable: it may be the newest
)

// readBackup returns f with the present state of this node's backup location.
func (n *Node) readBackup(ctx context.Context, f formation) formation {
	written, exists, err := n.cfg.FindBackup(ctx)
	f.self.BackupTime, f.backupErr = 0, unlessUnreachable(err)
	switch {
	case exists && (err != nil || f.size == 0):
		f.self.Backup = backupBarred
	case exists:
		f.self.Backup, f.self.BackupTime = backupFound, written.UnixMilli()
	case err != nil:
		f.self.Backup = backupUnknown
	default:
		f.self.Backup = backupNone
	}
	return f
}

// unlessUnreachable makes an error of --restore-if-empty final, unless its storage may come back.
func unlessUnreachable(err error) error {
	if objstore.IsUnreachable(err) || errors.Is(err, driver.ErrUnavailable) {
		return err
	}
	return advice.Tag(err, errFinal)
}

// found makes this node a cluster of one, with its backup if it is empty. Nodes that join get the data from it.
func (n *Node) found(ctx context.Context) error {
	if n.cfg.Restore != nil {
		restored, err := n.cfg.Restore(ctx, *n.cfg, false)
		if !restored && err == nil {
			err = n.refuseEmpty(ctx, "this node has a database without data, and the backup has data: run keelson restore")
		}
		if err != nil {
			return unlessUnreachable(err)
		}
		if restored && n.set.automatic && !n.invitation.Exists {
			if err := n.checkNotGone(ctx); err != nil {
				return advice.Tag(err, errFinal)
			}
		}
	}
	n.deriveIDs()
	return nil
}

// checkNotGone deletes the data that this node has just restored, if that says that its machine has left for good.
func (n *Node) checkNotGone(ctx context.Context) error {
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return err
	}
	m, err := roster.InLog(ctx, log, n.application(0).applicant())
	if err = errors.Join(err, log.Close()); err != nil || !m.IsGone() {
		return err
	}
	refusal := rejoiner{n}.stayOut(profile{ID: m.ID, Refusal: departure.Why(m.Left), ForGood: true})
	for _, name := range layout.RemovedByRejoin() {
		refusal = errors.Join(refusal, os.RemoveAll(filepath.Join(n.dir, name)))
	}
	return refusal
}

// lostData reports whether the node is empty although it has a backup to restore.
func (n *Node) lostData(ctx context.Context) (bool, error) {
	if n.cfg.Restore == nil {
		return false, nil
	}
	if hasData, err := n.hasData(ctx); hasData || err != nil {
		return false, advice.Tag(err, errFinal)
	}
	lost, err := n.cfg.Restore(ctx, *n.cfg, true)
	return lost, unlessUnreachable(err)
}

func (n *Node) refuseEmpty(ctx context.Context, why string) error {
	if lost, err := n.lostData(ctx); !lost {
		return err
	}
	return advice.Tag(fmt.Errorf("--restore-if-empty: %s", why), errFinal)
}
