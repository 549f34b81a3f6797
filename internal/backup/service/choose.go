package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// A restore at startup takes the newest sound backup. It passes over a backup only if isLost says that waiting would not
// help. After any other failure the server does not start, since a backup that cannot be read now may be sound.

// isLost reports whether err shows that a snapshot is damaged, or that the local disk with it has failed.
func isLost(err error) bool {
	return errors.Is(err, snapshot.ErrInvalid) || IsDeadDisk(err)
}

// IsDeadDisk reports whether err shows that a local disk has failed or is gone, as it may together with the data.
func IsDeadDisk(err error) bool {
	signs := []error{errDiskAbsent, syscall.EIO, syscall.ENXIO, syscall.ENODEV, syscall.EBADMSG, syscall.ENOTDIR}
	return slices.ContainsFunc(signs, func(sign error) bool { return errors.Is(err, sign) })
}

// classifyDecryption marks the errors of age that are about the content. They have no type.
func classifyDecryption(err error) error {
	if err == nil || errors.Is(err, agekey.ErrNoKey) || errors.As(err, new(*fs.PathError)) {
		return err
	}
	return fmt.Errorf("%w: %w", snapshot.ErrInvalid, err)
}

// choice is an open backup, and the newer ones that were passed over.
type choice struct {
	restore.Source
	message string // for the log, once it is restored

	skipped    inventory.Snapshot // the newest damaged one
	damagedLog bool
}

// open returns the newest sound backup.
func (s *Service) open(ctx context.Context, f *found) (c choice, _ error) {
	if f.start.Decide() == lineage.StartOver {
		return choice{Source: restore.Blank(), message: "starting without data: the store was reset, and has had no backup since"}, nil
	}
	state, damage := s.readLog(ctx, f)
	var intact int64
	if damage != nil {
		if intact, c.damagedLog = f.Log.Salvage(damage, f.Timelines); !c.damagedLog {
			return c, damage
		}
	}
	file, err := s.openNewerSnapshot(ctx, f, state, intact, &c.skipped)
	switch {
	case err == nil:
		c.Source, c.message = file, "restored the snapshot"
	case !errors.Is(err, errNoSoundSnapshot):
	case state != nil:
		s.logWarnings(f, state)
		c.Source, c.message = restore.FromLog(state, f.LogAt, f.Catalog), "restored the continuous backup"
		return c, nil
	default:
		err = cmp.Or(damage, err)
	}
	if state != nil {
		_ = state.Close() // a temporary file
	}
	if err == nil && damage != nil {
		s.Log.WithError(damage).Warn("the continuous backup is damaged; restoring a snapshot that has all its intact writes")
	}
	return c, err
}

// readLog returns the newest state of the continuous backup, or nil if none is configured.
func (s *Service) readLog(ctx context.Context, f *found) (*continuous.Source, error) {
	if f.Log == nil {
		return nil, nil
	}
	s.Log.WithField("origin", f.start.Origin()).WithField("backup", f.LogAt).Info("there is no data; reading the continuous backup")
	if err := f.Log.CheckMounted(ctx, s.Host, s.Location.Directory()); err != nil {
		return nil, err
	}
	return f.Log.Read(ctx, continuous.Query{Aside: snapshot.Aside{Beside: s.DataDir}})
}

var errNoSoundSnapshot = errors.New("no snapshot is sound")

// openNewerSnapshot opens the newest sound snapshot that is newer than state, which may be nil, and has the revision least.
// It sets skipped to the first one that is damaged.
func (s *Service) openNewerSnapshot(
	ctx context.Context, f *found, state *continuous.Source, least int64, skipped *inventory.Snapshot,
) (none restore.Source, _ error) {
	if err := f.CheckRival(f.start.Record); err != nil && state == nil {
		return none, fmt.Errorf("%w: pass the right one to keelson restore", err)
	} else if err != nil {
		return none, errNoSoundSnapshot // the continuous backup shows which history is the current one
	}
	failed := errNoSoundSnapshot
	for _, name := range f.NewestFirst(f.start.Record) {
		if name.Revision < least || state != nil && !restore.IsNewer(name, state) {
			break
		}
		path := f.Files[name]
		log := s.Log.WithField("origin", f.start.Origin()).WithField("backup", path)
		log.Info("there is no data; reading the newest snapshot")
		file, err := s.openSnapshot(ctx, path)
		if err == nil {
			return restore.FromFile(file, path, f.Catalog), nil
		}
		if !isLost(err) {
			return none, fmt.Errorf("%s: %w; to use an older backup instead, pass it to keelson restore", path, err)
		}
		log.WithError(err).Warn("the snapshot is damaged; trying the backup before it")
		if skipped.ID == "" {
			*skipped = name
			failed = fmt.Errorf("%w: the newest is %s: %w; put an intact copy there, or pass one to keelson restore", failed, path, err)
		}
	}
	return none, failed
}

func (s *Service) logWarnings(f *found, state *continuous.Source) {
	f.Log.WarnOfSnapshots(state)
	if s.snapshotStore != nil && s.Dir != s.Continuous {
		state.WarnOfSnapshots(f.Inventory, s.snapshotStore.String())
	}
	for _, warning := range state.Warnings {
		s.Log.WithField("origin", f.start.Origin()).WithField("backup", f.LogAt).Warn(warning)
	}
}
