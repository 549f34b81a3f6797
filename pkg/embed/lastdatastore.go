package embed

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/durable"
)

// rememberDatastore records in the data directory that this server's data is in a shared database.
// That is only a safeguard, so a server that cannot write there serves all the same.
func (s *Server) rememberDatastore() {
	if sharedOf(s.backend.newest().data) == nil || s.set.Kine != nil { // kine's endpoint selects the directory, too
		return
	}
	dir := s.set.DataDir
	path, text := filepath.Join(dir, layout.LastDatastore), s.set.place.String()+"\n" // which has no password
	if known, _ := smallfile.Read(path, smallfile.MaxText); string(known) == text {
		return
	}
	var err error
	if s.set.namesDataDir {
		err = os.MkdirAll(dir, 0o700)
	} else if layout.Lacks(dir, ".") { // the working directory is not ours to fill
		return
	}
	if err == nil {
		err = durable.Write(path, []byte(text))
	}
	if err != nil {
		s.log.WithError(err).Info("cannot record the datastore in the data directory, so a missing --datastore would go unnoticed")
	}
}

// checkLastDatastore refuses SQLite in a directory whose server last used a shared database. A database that
// is already there is no reason to start: it is from before that time, and often empty.
func (s *settings) checkLastDatastore() error {
	dir := s.place.Directory()
	path := filepath.Join(dir, layout.LastDatastore)
	if _, err := os.Lstat(path); dir == "" || err != nil {
		return nil //nolint:nilerr // opening the data reports an unreadable directory
	}
	text, _ := smallfile.Read(path, smallfile.MaxText) // its existence is enough
	return fmt.Errorf("this server last had its data in %s, but --datastore now selects SQLite in %s, which lacks that data: "+
		"set --datastore again. To move the data, see docs/change-datastore.md. To start on SQLite without it, run rm %s",
		cmp.Or(strings.TrimSpace(string(text)), "a shared database"), dir, shellquote.Word(path))
}
