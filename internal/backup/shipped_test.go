package backup_test

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/embed"
)

// shippedStore is a server with an encrypted continuous backup, and a clock that the test sets.
type shippedStore struct {
	clitest.Store
	Location, PublicKey, Identity string
	clock                         atomic.Int64
}

// Start starts the server at 08:00 on a day of January 2026, and waits for that day's full copy.
func (s *shippedStore) Start(day int) {
	t, morning := s.T, time.Date(2026, 1, day, 8, 0, 0, 0, time.UTC)
	s.clock.Store(morning.Unix())
	var err error
	s.Server, err = embed.Start(t.Context(), embed.Config{
		DataDir: s.Dir, ListenClientURLs: []string{s.Endpoint}, Logger: testaid.NoLog(), Now: func() time.Time { return time.Unix(s.clock.Load(), 0) },
		Backup: embed.BackupConfig{Continuous: s.Location, EncryptTo: s.PublicKey, ContinuousInterval: 10 * time.Millisecond},
	})
	testaid.Must(t, err)
	t.Cleanup(s.Stop)
	s.Client = clitest.Connect(t, s.Endpoint)
	s.await(func(last continuous.Timeline) bool {
		return len(last.FullCopies) > 0 && last.FullCopies[len(last.FullCopies)-1].Time.Equal(morning)
	})
}

func (s *shippedStore) await(done func(last continuous.Timeline) bool) {
	bucket, err := objstore.Open(s.Location, backup.S3Options{})
	testaid.Must(s.T, err)
	testaid.Eventually(s.T, "the backup is current", func() bool {
		b, err := continuous.Open(s.T.Context(), bucket, agekey.Keys{})
		if err != nil {
			return false
		}
		all, err := b.Timelines(s.T.Context())
		return err == nil && done(all[len(all)-1])
	})
}

// Set writes a ConfigMap an hour later, or deletes it if value is empty. It waits until that is shipped.
func (s *shippedStore) Set(name, value string) {
	s.clock.Add(3600)
	if key := "/registry/configmaps/default/" + name; value == "" {
		s.Remove(key)
	} else {
		s.Object(key, "v1", "ConfigMap", "", fmt.Sprintf(`,"data":{"k":%q}`, value))
	}
	resp, err := s.Get(s.T.Context(), "any")
	testaid.Must(s.T, err)
	s.await(func(last continuous.Timeline) bool { return last.Newest.Revision == resp.Header.Revision })
}

// Expect runs a command on the backup. Each text must be in its output, or not if it begins with "!".
func (s *shippedStore) Expect(args string, wantCode int, texts ...string) {
	s.T.Helper()
	out, errs, code := clitest.Run(s.T, nil, append(strings.Fields(args), "--from="+s.Location, s.Identity)...)
	all := strings.Join(strings.Fields(out+errs), " ")
	if code != wantCode || !testaid.Shows(s.T, all, texts...) {
		s.T.Errorf("keelson %s: want exit code %d and %q, got %d\n%s%s", args, wantCode, texts, code, out, errs)
	}
}

// TwoDays writes the revisions 2 to 5 on the first day, and 6 and 7 on the third.
func (s *shippedStore) TwoDays() {
	s.Start(1)
	s.Set("a", "one")
	s.Set("a", "two")
	s.Set("b", "brief")
	s.Set("b", "")
	s.Stop()
	s.Start(3)
	s.Set("a", "three")
	s.Set("a", "four")
}

func newShippedStore(t *testing.T, location string) *shippedStore {
	dir := clitest.ShortDir(t)
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(dir+"/key", []byte(key.String()), 0o600))
	return &shippedStore{
		Store:    clitest.Store{T: t, Dir: dir + "/data", Endpoint: "unix://" + dir + "/k.sock"},
		Location: location, PublicKey: key.Recipient().String(), Identity: "--backup-identity-file=" + dir + "/key",
	}
}

// TestUndeleteFromPartOfContinuousBackup: undelete says so if it has not fetched what it would need.
func TestUndeleteFromPartOfContinuousBackup(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"former"}}`)
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"last"}}`)
	s.Set("a", "brief")
	s.Set("a", "")
	s.Set("b", "stays")
	_, err := s.Compact(t.Context(), 6)
	testaid.Must(t, err)
	s.Stop()
	s.Start(3)
	s.Set("b", "changed")
	s.Expect("undelete pv/disk --revision=2", clitest.ExitOK, "may have been bound differently later")
	s.Expect("undelete cm/a --since=2026-01-03T08:30:00Z", clitest.ExitFailed, "may have it if you omit --since")
	s.Expect("undelete cm/a", clitest.ExitOK, "k: brief")
}
