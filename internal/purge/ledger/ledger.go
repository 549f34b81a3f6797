// Package ledger keeps the purges of a store outside its keys, which clients can delete and a restore takes back:
//
//	beside the data      a file in the data directory, or a blob in a shared database (Local)
//	beside the backups   one object for each purge, encrypted like them (Object)
//	on other servers     which nodes and commands ask (List, Exchange)
//
// Earlier releases ignore all three.
package ledger

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// BlobPrefix is followed by a hash of the content. Package archive ignores such names, in every release.
const BlobPrefix = "purges-"

// Local stores a purge.State beside the data. It is for one goroutine.
type Local struct {
	Dir   string        // the data directory
	Blobs archive.Blobs // for data without a directory; may be nil

	text  []byte   // as stored
	names []string // the blobs that the next Save replaces
}

// Load returns the stored state. A damaged one counts as empty, since keys, nodes and backups have the purges too.
func (l *Local) Load(ctx context.Context) (all purge.State, _ error) {
	texts, err := l.read(ctx)
	for _, text := range texts { // the instances of a database may each have stored one
		var s purge.State
		if json.Unmarshal(text, &s) == nil {
			all = purge.State{
				Data: cmp.Or(s.Data, all.Data), Erased: s.Erased, InForce: append(all.InForce, s.InForce...),
				Lost: append(all.Lost, s.Lost...), Foreign: append(all.Foreign, s.Foreign...),
			}
		}
		l.text = text
	}
	return all, err
}

func (l *Local) read(ctx context.Context) (texts [][]byte, _ error) {
	if l.Dir != "" && !layout.Lacks(l.Dir, layout.Purges) {
		text, err := os.ReadFile(filepath.Join(l.Dir, layout.Purges))
		return [][]byte{text}, err
	}
	if l.Dir != "" || l.Blobs == nil {
		return nil, nil
	}
	names, err := l.Blobs.List(ctx)
	if err != nil {
		return nil, err
	}
	for name := range names {
		if !strings.HasPrefix(name, BlobPrefix) {
			continue
		}
		text, err := l.Blobs.Get(ctx, name)
		if err != nil {
			return texts, err
		}
		texts, l.names = append(texts, text), append(l.names, name)
	}
	return texts, nil
}

// Save replaces the stored state durably. It writes nothing if that is unchanged.
func (l *Local) Save(ctx context.Context, s purge.State) error {
	text, err := json.Marshal(s)
	switch {
	case err != nil, bytes.Equal(text, l.text):
	case l.Dir != "":
		err = durable.Write(filepath.Join(l.Dir, layout.Purges), text)
	case l.Blobs != nil:
		err = l.replaceBlobs(ctx, text)
	}
	if err == nil {
		l.text = text
	}
	return err
}

func (l *Local) replaceBlobs(ctx context.Context, text []byte) error {
	name := fmt.Sprintf("%s%.8x", BlobPrefix, sha256.Sum256(text))
	if err := l.Blobs.Put(ctx, name, text); err != nil {
		return err
	}
	replaced := slices.DeleteFunc(l.names, func(old string) bool { return old == name })
	l.names = []string{name}
	return l.Blobs.Delete(ctx, replaced...)
}
