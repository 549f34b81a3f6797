package embed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/space"
)

// encryptingPlace encrypts scheduled snapshots if there are public keys. It hides the suffix of
// encrypted ones, so that the retention counts both kinds.
type encryptingPlace struct {
	backup.Place
	keys      agekey.Keys
	bucket    objstore.Bucket // the same location, which may also have a continuous backup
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

// backupLocation is --snapshot-dir or --continuous-backup, for a server without --backup-encrypt-to.
type backupLocation struct {
	place  backup.Place // only List is called, which is safe for concurrent use
	bucket objstore.Bucket

	plain, encrypted atomic.Bool // the result of the last complete check; neither before the first one
	checking         singleflight.Group
}

// checkBriefly is check for an upload to the other location. A slow check continues in the background.
func (l *backupLocation) checkBriefly(ctx context.Context) error {
	select {
	case result := <-l.checking.DoChan("", func() (any, error) { return nil, l.check(ctx) }):
		return result.Err
	case <-time.After(sideTimeout):
		return errNoAnswer
	}
}

// check looks for encrypted backups of either kind. Any ID counts, since a replacement machine has
// a new one. So does any age, or a single unencrypted upload would end the protection.
func (l *backupLocation) check(ctx context.Context) error {
	encrypted, empty := false, true
	for _, prefix := range []string{"keelson-", ".keelson-", "timeline-"} { // avoids listing a whole shared location
		names, err := l.place.List(ctx, prefix)
		if empty = empty && len(names) == 0; prefix != "timeline-" {
			encrypted = slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, agekey.Suffix) })
		} else if err == nil && len(names) > 0 {
			encrypted, err = continuous.IsEncrypted(ctx, l.bucket)
		}
		if encrypted {
			break
		}
		if err != nil {
			return err
		}
	}
	if s3, ok := l.bucket.(*backup.S3); ok && empty {
		if err := s3.CheckPrefix(ctx); err != nil {
			return err
		}
	}
	l.plain.Store(!encrypted)
	l.encrypted.Store(encrypted)
	return nil
}

// plainGuard keeps a forgotten --backup-encrypt-to from exposing the data. It has the server's
// backup locations by flag, and is empty if the server encrypts.
type plainGuard map[string]*backupLocation

func (s *settings) newPlainGuard() plainGuard {
	g := make(plainGuard)
	if s.backupKeys.Encrypts() {
		return g
	}
	if s.backup != nil {
		g[snapshotDirFlag] = &backupLocation{place: s.backup.destination.Place, bucket: s.backup.destination.bucket}
	}
	switch bucket := s.continuous.bucket.(type) {
	case *backup.S3:
		g[continuousFlag] = &backupLocation{place: bucket, bucket: bucket}
	case objstore.Directory:
		g[continuousFlag] = &backupLocation{place: backup.Directory(bucket), bucket: bucket}
	}
	return g
}

const snapshotDirFlag, continuousFlag = "--snapshot-dir", "--continuous-backup"

// refusePlain returns an error if an upload to the location of the flag target must wait. If sure
// is false, a location has denied the check, as with write-only credentials: repeat it for each upload.
func (g plainGuard) refusePlain(ctx context.Context, target string) (sure bool, failed error) {
	sure = true
	for flag, l := range g {
		check := l.checkBriefly
		if flag == target {
			check = l.check
		}
		switch err := check(ctx); {
		case l.encrypted.Load():
			return false, fmt.Errorf("%w: set --backup-encrypt-to, or set %s to an empty location to back up unencrypted", continuous.ErrEncrypted, flag)
		case err == nil, flag != target && l.plain.Load(): // an outage of one location must not stop the other
		case backup.IsDenied(err):
			sure = false
		default:
			failed = fmt.Errorf("unencrypted uploads wait until %s can be checked for encrypted backups: %w", flag, err)
		}
	}
	return sure && failed == nil, failed
}

// Keep implements backup.Place.
func (p encryptingPlace) Keep(ctx context.Context, path, name string) error {
	if !p.keys.Encrypts() || !strings.HasSuffix(path, ".db") { // markers have no data
		return p.Place.Keep(ctx, path, name)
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
	if err := errors.Join(p.keys.Encrypt(sealed, plain), sealed.Close()); err != nil {
		return err
	}
	p.encrypted[name] = true
	return p.Place.Keep(ctx, sealed.Name(), p.stored(name))
}

// Remove implements backup.Place.
func (p encryptingPlace) Remove(ctx context.Context, name string) error {
	err := p.Place.Remove(ctx, p.stored(name))
	if err == nil {
		delete(p.encrypted, name)
	}
	return err
}
