package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// encryptingPlace encrypts scheduled snapshots if there are public keys. It hides the suffix of
// encrypted ones, so that the retention counts both kinds.
type encryptingPlace struct {
	scheduled.Place
	keys      agekey.Keys
	dir       string          // for the encrypted file before it is kept
	encrypted map[string]bool // by the name without the suffix
}

func (p encryptingPlace) stored(name string) string {
	if p.encrypted[name] {
		return name + agekey.Suffix
	}
	return name
}

// List implements backup.Place.
func (p encryptingPlace) List(ctx context.Context, prefix string) ([]string, error) {
	names, err := p.Place.List(ctx, prefix)
	for i := range names {
		if name, ok := strings.CutSuffix(names[i], agekey.Suffix); ok {
			names[i], p.encrypted[name] = name, true
		}
	}
	return names, err
}

// Keep implements backup.Place.
func (p encryptingPlace) Keep(ctx context.Context, path, name string) error {
	if !p.keys.Encrypts() {
		return p.Place.Keep(ctx, path, name)
	}
	if !strings.HasSuffix(path, ".db") {
		return p.keepMarker(ctx, path, name)
	}
	plain, err := os.Open(path)
	if err != nil {
		return err
	}
	defer plain.Close()
	// The snapshot was written to the data directory, and only its encrypted form may leave it.
	_ = durable.ClearWork(p.dir) // what a killed server has left
	work, err := durable.NewWork(p.dir)
	if err != nil {
		return err
	}
	defer func() { _ = work.Remove() }() // or the next backup does
	info, err := plain.Stat()
	if err == nil {
		err = durable.CheckRoom(work.Dir, info.Size(), space.Spare(work.Dir))
	}
	if err != nil {
		return err
	}
	sealed, err := os.CreateTemp(work.Dir, "")
	if err != nil {
		return err
	}
	if err := errors.Join(p.keys.Encrypt(paced.NewWriter(sealed), plain), sealed.Close()); err != nil {
		return err
	}
	p.encrypted[name] = true
	return p.Place.Keep(ctx, sealed.Name(), p.stored(name))
}

// keepMarker keeps a file that has no data. It was written to the data directory, from which it cannot be renamed to another mount.
func (p encryptingPlace) keepMarker(ctx context.Context, path, name string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	work, err := durable.NewWork(p.dir)
	if err != nil {
		return err
	}
	defer func() { _ = work.Remove() }() // or the next backup does
	near := filepath.Join(work.Dir, filepath.Base(path))
	if err := durable.Write(near, text); err != nil {
		return err
	}
	return p.Place.Keep(ctx, near, name)
}

// Remove implements backup.Place.
func (p encryptingPlace) Remove(ctx context.Context, name string) error {
	err := p.Place.Remove(ctx, p.stored(name))
	if err == nil {
		delete(p.encrypted, name)
	}
	return err
}

// exposes reports whether the data would cross the network unencrypted.
func (s *Service) exposes(to objstore.Store) bool {
	s3, ok := to.(*objstore.S3)
	return ok && s3.Exposed() && !s.keys.Encrypts()
}

// The results of a location's last complete check.
const (
	unchecked int32 = iota
	foundPlain
	foundEncrypted
)

// location is --snapshot-dir or --continuous-backup, for a server without --backup-encrypt-to.
type location struct {
	store    objstore.Store // only listed and read, which is safe for concurrent use
	found    atomic.Int32
	skipped  atomic.Bool // it was away, and uploads to the other location have begun without its check
	checking singleflight.Group
}

// checkBriefly is check for an upload to the other location. A slow check continues in the background.
func (l *location) checkBriefly(ctx context.Context) error {
	select {
	case result := <-l.checking.DoChan("", func() (any, error) { return nil, l.check(ctx) }):
		return result.Err
	case <-time.After(sideTimeout):
		return errNoAnswer
	}
}

// check updates found, unless it fails.
func (l *location) check(ctx context.Context) error {
	switch encrypted, err := hasEncrypted(ctx, l.store); {
	case encrypted:
		l.found.Store(foundEncrypted)
	case err != nil:
		return err
	default:
		l.found.Store(foundPlain)
	}
	return nil
}

// hasEncrypted looks for encrypted backups of either kind. It avoids listing a whole shared location.
func hasEncrypted(ctx context.Context, in objstore.Store) (bool, error) {
	empty := true
	for _, prefix := range []string{inventory.Prefix, inventory.HiddenPrefix} {
		names, err := in.List(ctx, prefix)
		if found := inventory.Parse(slices.Values(names)); found.Encrypted || err != nil {
			return found.Encrypted, err
		}
		empty = empty && len(names) == 0
	}
	timelines, err := in.List(ctx, continuous.TimelinePrefix)
	if err == nil && len(timelines) > 0 {
		return continuous.IsEncrypted(ctx, in)
	}
	if s3, ok := in.(*objstore.S3); ok && empty && err == nil {
		err = s3.CheckPrefix(ctx)
	}
	return false, err
}

// plainGuard keeps a forgotten --backup-encrypt-to from exposing the data. It has the server's
// backup locations by flag, and is empty if the server encrypts.
type plainGuard map[string]*location

// past is what a server knows of its encryption without looking at a location.
type past struct {
	waived    bool // --backup-encrypt-to=none
	encrypted bool // it has had a key
}

// refusePlain returns an error if an upload to the location of the flag target must wait. If sure
// is false, a location has denied the check, as with write-only credentials: repeat it for each upload.
// Such uploads need the waiver. An outage of the other location counts only if the server has encrypted before.
func (g plainGuard) refusePlain(ctx context.Context, target string, known past) (sure bool, failed error) {
	sure = true
	for flag, l := range g {
		check := l.checkBriefly
		if flag == target {
			check = l.check
		}
		switch err := check(ctx); {
		case l.found.Load() == foundEncrypted:
			return false, errEncryptedIn(flag)
		case err == nil, flag != target && l.found.Load() == foundPlain:
		case objstore.IsDenied(err) && known.waived:
			sure = false
		case flag != target && !known.encrypted:
			l.skipped.Store(true)
		case objstore.IsDenied(err):
			failed = fmt.Errorf("unencrypted uploads wait, because %s may have encrypted backups: allow listing and reading it, "+
				"or set --backup-encrypt-to to a key, or to none to back up unencrypted: %w", flag, err)
		default:
			failed = fmt.Errorf("unencrypted uploads wait until %s can be checked for encrypted backups: %w", flag, err)
		}
	}
	return sure && failed == nil, failed
}

func errEncryptedIn(flag string) error {
	return fmt.Errorf("%w: set --backup-encrypt-to, or set %s to an empty location to back up unencrypted", continuous.ErrEncrypted, flag)
}

// recheck makes up for a skipped check of a location that answers again.
func (g plainGuard) recheck(ctx context.Context, in objstore.Store) {
	for _, l := range g {
		if l.store == in && l.skipped.Load() && l.found.Load() == unchecked {
			_ = l.check(ctx) // the next round repeats a failure
		}
	}
}

// refuseLate stops the uploads that have begun while a location with encrypted backups was away.
func (g plainGuard) refuseLate() error {
	for flag, l := range g {
		if l.skipped.Load() && l.found.Load() == foundEncrypted {
			return errEncryptedIn(flag)
		}
	}
	return nil
}

func (s *Service) refusePlain(ctx context.Context, target string) (sure bool, err error) {
	waived := s.Protection != nil && slices.Contains(s.Protection.Waived, protection.Encryption)
	return s.guard.refusePlain(ctx, target, past{waived, s.Protection.HasEncrypted()})
}

// checkPeers refuses unencrypted uploads unless the other servers are known not to encrypt: their
// backups may be in a location that this one cannot see. The answer can change at any time.
func (s *Service) checkPeers(ctx context.Context) error {
	const hint = ": set --backup-encrypt-to as on the other servers, or to none to back up unencrypted"
	switch err := s.Protection.Check(ctx, protection.Encryption); {
	case errors.Is(err, protection.ErrLacking):
		return advice.Hint(continuous.ErrEncrypted, hint)
	case err != nil:
		return advice.Hint(fmt.Errorf("unencrypted uploads wait, because %w", err), hint)
	}
	return s.guard.refuseLate()
}
