package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// FindBackups looks for backups at a location. It finds none if that is a single file or object.
func FindBackups(ctx context.Context, cmd Caller, location string) (found restore.Listing, err error) {
	isS3 := objstore.IsS3(location)
	name := strings.TrimSuffix(path.Base(location), agekey.Suffix)
	if _, scheduled := inventory.ParseFile(location); isS3 && scheduled {
		return found, nil
	}
	if !isS3 {
		location = strings.TrimPrefix(location, "file://")
		info, err := os.Stat(location)
		if mistyped := err != nil && objstore.ResemblesS3(location); !mistyped && (err != nil || !info.IsDir()) {
			return found, nil // opening the file reports it
		}
	}
	bucket, err := OpenStore(ctx, location)
	if err != nil {
		return found, err
	}
	if isS3 {
		defer Location{Kind: KindS3, Address: location}.StartWait(ctx).End()
	}
	sizes, err := bucket.Sizes(ctx)
	if isS3 && len(sizes) == 0 && strings.HasSuffix(name, ".db") { // an object, which may be readable without a listing
		return found, nil
	}
	switch {
	case err != nil && !isS3:
		return found, fmt.Errorf("%w: %w", ErrUnlisted, err)
	case err != nil && isObject(ctx, location):
		return found, nil
	case err != nil:
		return found, fmt.Errorf("the location cannot be listed: %w", err)
	}
	found.Store, found.Names = bucket, slices.Collect(maps.Keys(sizes))
	found.Inventory = inventory.Parse(maps.Keys(sizes))
	keys, err := Keys(cmd)
	if err != nil {
		return found, err
	}
	if found.Continuous, err = continuous.Open(ctx, bucket, keys); errors.Is(err, continuous.ErrNoBackup) {
		for name := range sizes {
			if strings.Contains(name, ".db") { // a snapshot or a database, which can still be read
				return found, nil
			}
		}
		if err = continuous.CheckUnused(sizes); err != nil {
			err = fmt.Errorf("%s: %w", bucket, err)
		}
	}
	return found, err
}

// LocationOfBackup returns the store that has a scheduled snapshot or a continuous backup, if it can be opened.
func LocationOfBackup(ctx context.Context, address string) []objstore.Store {
	address = strings.TrimPrefix(address, "file://")
	if _, scheduled := inventory.ParseFile(address); scheduled {
		address, _ = path.Split(address)
	} else if isSingleFile(address) {
		return nil
	}
	in, err := OpenStore(ctx, address)
	if err != nil {
		return nil
	}
	return []objstore.Store{in}
}

// isSingleFile reports whether an address names a file or an object, below which nothing can be listed.
func isSingleFile(address string) bool {
	if objstore.IsS3(address) {
		return strings.HasSuffix(strings.TrimSuffix(address, agekey.Suffix), ".db")
	}
	info, err := os.Stat(address)
	return err != nil || !info.IsDir()
}

// isObject reports whether an s3:// URL names an object that can be read.
func isObject(ctx context.Context, url string) (exists bool) {
	opt, err := S3Options(ctx, url)
	if err != nil {
		return false
	}
	_ = scheduled.Fetch(ctx, url, opt, func(int64) (io.Writer, error) {
		exists = true
		return nil, io.EOF // skips the download
	}, nil)
	return exists
}

// ErrUnlisted: a directory cannot be listed. It may still have a file that can be read.
var ErrUnlisted = errors.New("the location cannot be listed")
