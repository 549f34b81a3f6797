package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// name distinguishes the data in a directory from all other data. It is stored in a file,
// so that the backups of one server do not replace those of another.
type name struct {
	dir string
	log *logrus.Entry

	mu   sync.Mutex
	text string // mu; empty before the first get
}

// get returns the name, and creates one if there is none. empty means that the directory
// has no data.
func (n *name) get(empty bool) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	path := filepath.Join(n.dir, layout.BackupID)
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if text := strings.TrimSpace(string(data)); err == nil && n.text == "" && empty {
		n.log.WithField("id", text).Info("the data directory has an id for backups, but no data; new backups get another id")
	} else if err == nil {
		if raw, err := hex.DecodeString(text); err != nil || len(raw) != 8 {
			return "", fmt.Errorf("%s does not contain 16 hexadecimal digits: write the id from the names of this server's backups (keelson-ID-…) into it, or any 16 random digits if it has no backups", path)
		}
		n.text = text
		return text, nil
	}
	var raw [8]byte
	_, _ = rand.Read(raw[:]) // never fails (crypto/rand)
	n.text = hex.EncodeToString(raw[:])
	return n.text, durable.Write(path, []byte(n.text+"\n"))
}
