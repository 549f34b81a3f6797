package backup_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// site is a machine that runs servers as processes. Its directory has a pair of age keys.
type site struct {
	*testing.T
	dir      string
	env      []string
	identity *age.X25519Identity
	withSSE  atomic.Int64 // requests

	unreachable sync.Map               // the prefixes in the bucket for which requests fail
	flaky       atomic.Pointer[string] // downloads break off if their path contains this
}

func newSite(t *testing.T) *site {
	p := &site{T: t, dir: testaid.ShortDir(t)}
	var err error
	p.identity, err = age.GenerateX25519Identity()
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(p.dir+"/backup.key", []byte(p.identity.String()), 0o600))
	testaid.Must(t, os.WriteFile(p.dir+"/backup.pub", []byte(p.identity.Recipient().String()), 0o600))
	return p
}

// brokenOff drops the connection in the middle of a response.
type brokenOff struct{ http.ResponseWriter }

func (w brokenOff) Write(data []byte) (int, error) {
	_, _ = w.ResponseWriter.Write(data[:len(data)/2])
	_ = http.NewResponseController(w.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

// newSiteWithS3 also has the bucket "backups". It sets variables, so its test cannot be parallel.
func newSiteWithS3(t *testing.T) *site {
	p := newSite(t)
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("backups"))
	handler := gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") == "AES256" {
			p.withSSE.Add(1)
		}
		for prefix := range p.unreachable.Range {
			if strings.Contains(r.URL.Path+r.URL.Query().Get("prefix"), prefix.(string)) {
				http.Error(w, "no route", http.StatusTeapot) // the client does not retry this
				return
			}
		}
		if part := p.flaky.Load(); part != nil && r.Method == http.MethodGet && strings.Contains(r.URL.Path, *part) {
			w = brokenOff{w}
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(s3.Close)
	for name, value := range map[string]string{"AWS_ENDPOINT_URL_S3": s3.URL, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"} {
		t.Setenv(name, value)
		p.env = append(p.env, name+"="+value)
	}
	return p
}

func (p *site) serve(args ...string) (*clitest.Process, *clientv3.Client) {
	socket := "unix://" + testaid.ShortDir(p.T) + "/k.sock"
	server := clitest.StartProcess(p.T, p.dir, p.env, append(args, "--listen-client-urls="+socket, "--continuous-backup-interval=20ms")...)
	server.Says(clitest.Ready)
	return server, clitest.Connect(p.T, socket)
}

// put returns once the key can be restored from location.
func (p *site) put(c *clientv3.Client, location, key string) int64 {
	resp, err := c.Put(p.Context(), key, "")
	testaid.Must(p.T, err)
	testaid.Eventually(p.T, key+" is shipped", func() bool {
		var all []continuous.Timeline
		out, _, _ := clitest.Run(p.T, nil, "snapshot", "status", location, "-w", "json")
		return json.Unmarshal([]byte(out), &all) == nil && len(all[len(all)-1].FullCopies) > 0 && all[len(all)-1].Newest.Revision == resp.Header.Revision
	})
	return resp.Header.Revision
}

func (p *site) expect(c *clientv3.Client, want string) {
	p.Helper()
	resp, err := c.Get(p.Context(), "", clientv3.WithFromKey())
	testaid.Must(p.T, err)
	got := ""
	for _, kv := range resp.Kvs {
		got += string(kv.Key)
	}
	if got != want {
		p.Fatalf("the keys are %q, want %q", got, want)
	}
}

func kill(server *clitest.Process) {
	server.Signal(syscall.SIGKILL)
	server.Ends()
}

// says runs a command, and expects each text on stderr, or not if it begins with "!".
func (p *site) says(args string, texts ...string) {
	p.Helper()
	_, errs, _ := clitest.Run(p.T, nil, strings.Fields(args)...)
	if !testaid.Shows(p.T, errs, texts...) {
		p.Errorf("keelson %s: want %q, got %s", args, texts, errs)
	}
}

// restored returns the flag for a new data directory with the data of from.
func (p *site) restored(from string, flags ...string) string {
	data := "--data-dir=" + testaid.ShortDir(p.T)
	clitest.MustRun(p.T, append([]string{"snapshot", "restore", from, data}, flags...)...)
	return data
}

func (p *site) expectBackup(location, want string, flags ...string) {
	p.Helper()
	server, c := p.serve(p.restored(location, flags...))
	p.expect(c, want)
	kill(server)
}

// stoppedBackup returns the directory of a continuous backup whose server has died.
func stoppedBackup(t *testing.T) (p *site, location string) {
	p = newSite(t)
	location = p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/old", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	return p, location
}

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
	s.Server = clitest.Embed(t, embed.Config{
		DataDir: s.Dir, ListenClientURLs: []string{s.Endpoint},
		Internal: embed.Internal{Now: func() time.Time { return time.Unix(s.clock.Load(), 0) }},
		Backup:   embed.BackupConfig{Continuous: s.Location, EncryptTo: s.PublicKey, ContinuousInterval: 10 * time.Millisecond},
	})
	t.Cleanup(s.Stop)
	s.Client = clitest.Connect(t, s.Endpoint)
	s.await(func(last continuous.Timeline) bool {
		return len(last.FullCopies) > 0 && last.FullCopies[len(last.FullCopies)-1].Time.Equal(morning)
	})
}

func (s *shippedStore) await(done func(last continuous.Timeline) bool) {
	bucket, err := objstore.Open(s.Location, s3config.Options{})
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
	dir := testaid.ShortDir(t)
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(dir+"/key", []byte(key.String()), 0o600))
	return &shippedStore{
		Store:    clitest.Store{T: t, Dir: dir + "/data", Endpoint: "unix://" + dir + "/k.sock"},
		Location: location, PublicKey: key.Recipient().String(), Identity: "--backup-identity-file=" + dir + "/key",
	}
}
