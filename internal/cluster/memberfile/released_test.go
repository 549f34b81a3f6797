package memberfile

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedFormat pins format 1, as release b2bc661c writes it. A founder's record must survive an upgrade and a rollback.
func TestReleasedFormat(t *testing.T) {
	const stored = `{"holder":{"host":"a","machine":"1845c1a8dcab0998","adapters":["32a800c2a40b034e"],"server":"a","place":"/data"},` +
		`"peerURLs":["https://b:2380"],"founder":true}`
	from, to := t.TempDir(), t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(from, "seat"), []byte(stored), 0o600))
	testaid.Must(t, Load(from).save(to))
	if again, err := os.ReadFile(filepath.Join(to, "seat")); string(again) != stored {
		t.Errorf("the seat has lost a field: %v\n%s", err, again)
	}
}

// TestReleasedRequests pins the seats of a growing server and a returning node, as release 0a3d92f3 writes them.
func TestReleasedRequests(t *testing.T) {
	const nobody = `{"holder":{"host":"","place":""},`
	for stored, want := range map[string]Seat{
		nobody + `"peerURLs":null,"first":true}`: {First: true},
		nobody + `"peerURLs":["https://b:2380"],"former":18364758544493064720}`: {
			PeerURLs: []string{"https://b:2380"}, Former: 0xfedcba9876543210,
		},
	} {
		from, to := t.TempDir(), t.TempDir()
		testaid.Must(t, os.WriteFile(filepath.Join(from, "seat"), []byte(stored), 0o600))
		if got := Load(from); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		testaid.Must(t, want.save(to))
		if again, err := os.ReadFile(filepath.Join(to, "seat")); string(again) != stored {
			t.Errorf("the format has changed: %v\n%s", err, again)
		}
	}
}

// TestReleasedRecovery pins the record of a recovery, as release 0a3d92f3 writes it.
func TestReleasedRecovery(t *testing.T) {
	const stored = `{"time":"2027-01-02T03:04:05Z","from":241,"to":1000000241,"lenient":true,"spared":[2,18364758544493064720]}`
	want := clusterspec.Recovery{
		Time: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC), From: 241, To: 1000000241, Lenient: true, Spared: []uint64{2, 0xfedcba9876543210},
	}
	from, to := t.TempDir(), t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(from, "recovery"), []byte(stored), 0o600))
	if got := LoadRecovery(from); !reflect.DeepEqual(got, &want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	testaid.Must(t, SaveRecovery(to, want))
	if again, err := os.ReadFile(filepath.Join(to, "recovery")); string(again) != stored {
		t.Errorf("the format has changed: %v\n%s", err, again)
	}
}
