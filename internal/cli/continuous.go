package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/agekey"
	"github.com/keelson-io/keelson/internal/continuous"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/config"
)

// Backups is what a directory or an S3 prefix has. Both fields may be set, or neither.
type Backups struct {
	Continuous *continuous.Backup
	Snapshots  []string // paths or URLs of scheduled snapshots, in no order
}

// FindBackups looks for backups at a location. It finds none if that is a single file or object.
func FindBackups(ctx context.Context, cmd *cobra.Command, location string) (found Backups, err error) {
	isS3 := strings.HasPrefix(location, backup.S3Scheme)
	name := strings.TrimSuffix(path.Base(location), agekey.Suffix)
	if _, _, _, scheduled := backup.ParseName(name); isS3 && scheduled {
		return found, nil
	}
	if !isS3 {
		location = strings.TrimPrefix(location, "file://")
		if info, err := os.Stat(location); err != nil || !info.IsDir() {
			return found, nil // opening the file reports it
		}
	}
	bucket, err := continuous.NewBucket(location, S3Options())
	if err != nil {
		return found, config.Usagef("%s", err)
	}
	if isS3 {
		defer Location{Kind: KindS3, Address: location}.StartWait(ctx).End()
	}
	sizes, err := bucket.Sizes(ctx)
	if isS3 && len(sizes) == 0 && strings.HasSuffix(name, ".db") { // an object, which may be readable without a listing
		return found, nil
	}
	if err != nil {
		return found, fmt.Errorf("%w: %w", ErrUnlisted, err)
	}
	for name := range sizes {
		if _, _, _, ok := backup.ParseName(strings.TrimSuffix(name, agekey.Suffix)); ok {
			found.Snapshots = append(found.Snapshots, strings.TrimSuffix(location, "/")+"/"+name)
		}
	}
	keys, err := Keys(cmd)
	if err != nil {
		return found, err
	}
	if found.Continuous, err = continuous.Open(ctx, bucket, keys); errors.Is(err, continuous.ErrNoBackup) {
		err = nil
	}
	return found, err
}

// ErrUnlisted: a location cannot be listed. It may still be an object that can be read.
var ErrUnlisted = errors.New("the location cannot be listed")
