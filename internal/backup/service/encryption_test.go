package service

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

const encryptedSnapshot = "keelson-0123456789abcdef-9-20200101T000000Z.db.age"

// listing is a Store with a fixed answer to List.
type listing struct {
	objstore.Store
	names []string
	err   error
}

func (l listing) List(context.Context, string) ([]string, error) { return l.names, l.err }

func TestFailedCheckForEncryption(t *testing.T) {
	outage, l := errors.New("outage"), new(location)
	guard := plainGuard{snapshotDirFlag: l}
	for i, step := range []struct {
		answer listing
		target string
		sure   bool
		want   error
	}{
		{listing{err: outage}, snapshotDirFlag, false, outage},
		{listing{err: outage}, continuousFlag, false, outage},
		{listing{err: fs.ErrPermission}, snapshotDirFlag, false, nil},
		{listing{}, snapshotDirFlag, true, nil},
		{listing{err: outage}, snapshotDirFlag, false, outage},
		{listing{err: outage}, continuousFlag, true, nil},
		{listing{names: []string{encryptedSnapshot}}, continuousFlag, false, continuous.ErrEncrypted},
		{listing{err: fs.ErrPermission}, snapshotDirFlag, false, continuous.ErrEncrypted},
	} {
		l.store = step.answer
		sure, err := guard.refusePlain(t.Context(), step.target, past{waived: true, encrypted: true})
		if sure != step.sure || !errors.Is(err, step.want) {
			t.Errorf("step %d: got %t, %v", i, sure, err)
		}
	}
}

// TestLocationThatIsAway: a server that has never encrypted continues with the other one, until it sees encrypted backups.
func TestLocationThatIsAway(t *testing.T) {
	for away, target := range map[string]string{snapshotDirFlag: continuousFlag, continuousFlag: snapshotDirFlag} {
		for _, cause := range []error{errors.New("outage"), fs.ErrPermission} {
			back := &listing{err: cause}
			guard := plainGuard{away: {store: back}, target: {store: listing{}}}
			if _, err := guard.refusePlain(t.Context(), target, past{encrypted: true}); !errors.Is(err, cause) {
				t.Errorf("%s, after the key was lost: %v", target, err)
			}
			if sure, err := guard.refusePlain(t.Context(), target, past{}); !sure || err != nil || guard.refuseLate() != nil {
				t.Errorf("%s: got %t, %v", target, sure, err)
			}
			*back = listing{names: []string{encryptedSnapshot}}
			guard.recheck(t.Context(), back)
			if err := guard.refuseLate(); !errors.Is(err, continuous.ErrEncrypted) {
				t.Errorf("%s, once the other location shows encrypted backups: %v", target, err)
			}
		}
	}
}

// MinIO lists nothing below a prefix that is the name of an object.
func TestHiddenLocationIsNotPlain(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found := ""
		if object := "site"; strings.HasPrefix(object, r.URL.Query().Get("prefix")) {
			found = "<Contents><Key>site</Key></Contents>"
		}
		_, _ = io.WriteString(w, "<ListBucketResult>"+found+"</ListBucketResult>")
	}))
	defer server.Close()
	for url, hidden := range map[string]bool{"s3://backups/site": true, "s3://backups/sit": false} {
		s3, err := objstore.NewS3(s3config.Options{URL: url, Endpoint: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		guard := plainGuard{snapshotDirFlag: {store: s3}}
		if _, err := guard.refusePlain(t.Context(), snapshotDirFlag, past{}); (err != nil) != hidden {
			t.Errorf("%s: %v", url, err)
		}
	}
}
