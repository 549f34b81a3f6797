package continuous

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// RestoredName returns a name (driver.Log.Name) for data that is restored from the data named
// origin, or "" if that is unknown. Its first half records the origin, and the rest is random.
// Every datastore already stores a name, and older releases accept this one.
func RestoredName(origin string) string {
	if origin == "" {
		return ""
	}
	var random [4]byte
	_, _ = rand.Read(random[:]) // never fails
	return originPrefix(origin) + hex.EncodeToString(random[:])
}

// originPrefix is a hash, so that a site that was seeded from another does not pass that origin on.
func originPrefix(origin string) string {
	sum := sha256.Sum256([]byte(origin))
	return hex.EncodeToString(sum[:4])
}

// Descends reports whether the data with this name was restored from the data named origin.
func Descends(name, origin string) bool { return strings.HasPrefix(name, originPrefix(origin)) }

// DataNames returns the names of the data that has shipped to the backup, the newest first.
func (b *Backup) DataNames(ctx context.Context) (names []string, err error) {
	for _, t := range slices.Backward(b.timelines) {
		d, err := b.describe(ctx, t)
		if err != nil {
			return nil, err
		}
		names = append(names, d.tip.Data, d.start.Data)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), nil
}

// RestoredName returns the name for data that is restored from this backup.
func (b *Backup) RestoredName(ctx context.Context) (string, error) {
	names, err := b.DataNames(ctx)
	if len(names) == 0 {
		return "", err
	}
	return RestoredName(names[0]), nil
}

// Reaches reports whether the data with this name has shipped to the backup, and a restore of the
// newest state gets at least this revision.
func (b *Backup) Reaches(ctx context.Context, name string, revision int64) (bool, error) {
	names, err := b.DataNames(ctx)
	if err != nil || !slices.Contains(names, name) {
		return false, err
	}
	timelines, err := b.Timelines(ctx)
	for _, t := range slices.Backward(timelines) {
		if t.Problem != "" {
			return false, fmt.Errorf("timeline %d: %s", t.Number, t.Problem)
		}
		if t.Restorable() {
			return t.Newest.Revision >= revision, err
		}
	}
	return false, err
}

// related reports whether the server's data has shipped to b, or was restored from data that has.
// If damage has left no name to compare with, any data is accepted.
func (s *Shipper) related(ctx context.Context, b *Backup) (bool, error) {
	names, err := b.DataNames(ctx)
	if unreadable := b.unreadable.Load(); len(names) == 0 && unreadable != nil {
		return false, unreadable
	}
	// Only one node of a cluster may have a NodeName, and the leader may have changed since it asked.
	if claim, _ := b.named(ctx, fmt.Sprintf(writerName, b.writer)); s.Shared && claim.Data == s.name {
		return true, err
	}
	return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool {
		prefix := originPrefix(name)
		return name == s.name || strings.HasPrefix(s.name, prefix) || strings.HasPrefix(s.NodeName, prefix)
	}), err
}
