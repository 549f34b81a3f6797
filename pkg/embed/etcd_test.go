package embed

import (
	"net/http"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestFurtherURLs: what --listen-client-http-urls names serves, and clients are told of
// neither that nor of addresses that lead nowhere.
func TestFurtherURLs(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	further := "unix://" + dir + "/h.sock"
	s, hook := start(t, Config{DataDir: dir, ListenClientHTTPURLs: []string{further}, AdvertiseClientURLs: []string{"http://0.0.0.0:2379"}})
	if code, body := fetch(t, further, "/health"); code != http.StatusOK {
		t.Errorf("/health: %d, %s", code, body)
	}
	own := []string{"unix://" + dir + "/k.sock"}
	members, err := clientOf(t, s).MemberList(t.Context())
	if err != nil || !slices.Equal(s.Endpoints(), own) || !slices.Equal(members.Members[0].ClientURLs, own) {
		t.Errorf("endpoints %q, members %v, %v; want %q", s.Endpoints(), members, err, own)
	}
	testaid.AwaitLog(t, hook, "clients cannot connect to http://0.0.0.0:2379", 1)
}
