package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Where etcd and kine keep their data below a directory, which is their own or that of
// k3s.
var (
	etcdPlaces = []string{".", "db/etcd", "server/db/etcd"}
	kinePlaces = []string{"state.db", "db/state.db", "server/db/state.db"}
)

// checkForeign refuses a path that is not a directory. It also refuses a directory that
// has data of another program but none of keelson: clients would miss that data.
func checkForeign(flag, dir string) error {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return driver.ErrNamesSetting.Errorf("%s: %s is a file: name the directory that the database is in", flag, dir)
	}
	if layout.Inspect(dir).Database {
		return nil
	}
	if err := CheckEtcd(flag, dir, etcdPlaces...); err != nil {
		return err
	}
	for _, place := range kinePlaces {
		at := filepath.Join(dir, place)
		if is, err := isKine(at); err != nil {
			return err
		} else if is {
			return foreign(flag, dir, "kine", at)
		}
	}
	return nil
}

// CheckEtcd refuses a directory if one of places below it has the data of etcd.
func CheckEtcd(flag, dir string, places ...string) error {
	for _, place := range places {
		if at := filepath.Join(dir, place); etcddir.Is(at) {
			return foreign(flag, dir, "etcd", at)
		}
	}
	return nil
}

// CheckBeside refuses dir, keelson's default directory, if it has no data, but beside,
// the default directory of etcd, has some.
func CheckBeside(dir, beside string) error {
	if layout.Inspect(dir).Database || !etcddir.Is(beside) {
		return nil
	}
	return fmt.Errorf("--data-dir is not set, and %s has the data of an etcd: stop that etcd, and import its data with: keelson import --from=%s --to=%s; or start keelson with --import-etcd; to begin without that data, set --data-dir",
		beside, shellquote.Word(beside), shellquote.Word(dir))
}

func foreign(flag, dir, whose, at string) error {
	to := shellquote.Word(filepath.Clean(dir) + "-keelson")
	inPlace := ""
	if whose == "etcd" && filepath.Clean(at) == filepath.Clean(dir) && flag == "--data-dir" {
		inPlace = "; or start keelson here with --import-etcd"
	}
	return driver.ErrNamesSetting.Errorf("%s: %s belongs to %s: stop it, and import its data with: keelson import --from=%s --to=%s; then start keelson with --data-dir=%s%s",
		flag, dir, whose, shellquote.Word(at), to, to, inPlace)
}

// isKine reports whether the file at path is a database with kine's table. The definition
// of the table is at the beginning of the file or, before the first checkpoint, of the
// write-ahead log.
func isKine(path string) (bool, error) {
	for _, suffix := range []string{"", "-wal"} {
		f, err := os.Open(path + suffix)
		if err != nil {
			return false, nil //nolint:nilerr // there is none, or who opens the data will say why not
		}
		start, err := io.ReadAll(io.LimitReader(f, 256<<10))
		if err = errors.Join(err, f.Close()); err != nil {
			return false, err
		}
		if bytes.Contains(start, []byte("CREATE TABLE kine")) {
			return true, nil
		}
	}
	return false, nil
}
