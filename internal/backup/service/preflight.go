package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Directory is a backup location on this machine.
type Directory struct {
	Flag, Path string
	Needed     bool // the next start fails without it, because --restore-if-empty finds no data
}

// Directories returns the backup locations that are not buckets. The error is what --restore-if-empty would refuse in them at the
// next start, as far as that shows without reading or changing them.
func (s *Service) Directories() (all []Directory, err error) {
	data := s.Location.Directory()
	restores := s.RestoreIfEmpty && data != "" && layout.Lacks(data, layout.Database)
	if restores {
		err = checkMounted("/", data)
	}
	for i, store := range []objstore.Store{s.snapshotStore, s.logStore} {
		if store == nil || objstore.IsS3(store.String()) {
			continue
		}
		d := Directory{[]string{snapshotDirFlag, continuousFlag}[i], store.String(), restores}
		all = append(all, d)
		if !restores {
			continue
		}
		obstacle := checkMounted("/", d.Path)
		if _, missing := os.Stat(d.Path); obstacle == nil && d.Flag == continuousFlag && errors.Is(missing, fs.ErrNotExist) {
			obstacle = fmt.Errorf("%s does not exist, so a server without data cannot tell whether it has a backup: "+
				"mount its volume, or create the directory", d.Path)
		}
		err = errors.Join(err, flagError(d.Flag, obstacle))
	}
	return all, err
}
