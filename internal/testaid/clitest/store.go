package clitest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
)

// AddUsers enables authentication. The user app may read two prefixes, and write to a third.
func AddUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	done := func(_ any, err error) {
		t.Helper()
		testaid.Must(t, err)
	}
	for _, name := range []string{"root", "app"} {
		done(c.UserAdd(t.Context(), name, "secret"))
		done(c.RoleAdd(t.Context(), name))
		done(c.UserGrantRole(t.Context(), name, name))
	}
	for prefix, kind := range map[string]clientv3.PermissionType{
		"/app/": clientv3.PermissionType(clientv3.PermReadWrite), "/app/k": clientv3.PermissionType(clientv3.PermRead),
		"/shared/": clientv3.PermissionType(clientv3.PermRead), "/other/": clientv3.PermissionType(clientv3.PermWrite),
	} {
		done(c.RoleGrantPermission(t.Context(), "app", prefix, clientv3.GetPrefixRangeEnd(prefix), kind))
	}
	done(c.AuthEnable(t.Context()))
}

// Store is a keelson with objects in the form in which kube-apiserver stores custom
// ones. test/apiserver tests what kube-apiserver really stores.
type Store struct {
	*clientv3.Client
	T        *testing.T
	Server   *embed.Server
	Dir      string
	Endpoint string
}

// CompactAll removes all old versions.
func (s *Store) CompactAll() {
	s.T.Helper()
	last, err := s.Put(s.T.Context(), "/last", "")
	testaid.Must(s.T, err)
	testaid.Must(s.T, ErrOf(s.Compact(s.T.Context(), last.Header.Revision, clientv3.WithCompactPhysical())))
}

// Set puts a key.
func (s *Store) Set(key, value string) {
	s.T.Helper()
	_, err := s.Put(s.T.Context(), key, value)
	testaid.Must(s.T, err)
}

// Object puts an object. more has the fields besides kind and metadata.
func (s *Store) Object(key, apiVersion, kind, metadata, more string) {
	s.T.Helper()
	_, namespace, name, ok := object.ParseKey(strings.TrimPrefix(key, "/registry/"))
	if !ok {
		s.T.Fatalf("%s is no object's key", key)
	}
	if namespace != "" {
		metadata += fmt.Sprintf(`"namespace":%q,`, namespace)
	}
	s.Set(key, fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{%s"name":%q}%s}`, apiVersion, kind, metadata, name, more))
}

// Remove deletes a key.
func (s *Store) Remove(key string) {
	s.T.Helper()
	_, err := s.Delete(s.T.Context(), key)
	testaid.Must(s.T, err)
}

// Stop ends the server, so that its data can be read directly.
func (s *Store) Stop() {
	s.T.Helper()
	testaid.Must(s.T, s.Server.Close())
}

// Save writes a backup of the server to dir, as if it had been made at this hour.
func (s *Store) Save(dir string, revision, hour int) (name string) {
	s.T.Helper()
	name = filepath.Join(dir, fmt.Sprintf("keelson-00000000000000aa-%d-20260102T%02d0000Z.db", revision, hour))
	MustRun(s.T, "snapshot", "save", name, "--endpoints="+s.Endpoint)
	return name
}

// Embed starts a server in this process, which stops when the test ends. If it fails, the test is aborted.
func Embed(t *testing.T, cfg embed.Config) *embed.Server {
	t.Helper()
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	cfg.BcryptCost = uint(auth.MinCost) // on a busy machine, the default cost exceeds the time limit of a login
	server, err := embed.Start(t.Context(), cfg)
	testaid.Must(t, err)
	var watching sync.WaitGroup
	watching.Go(func() {
		if err := server.Wait(); err != nil {
			testaid.Abort(t, "a server exited unexpectedly: %v, with this log:\n%s", err, testaid.LogText(hook))
		}
	})
	t.Cleanup(watching.Wait)
	return server
}

// NewStore starts a server in this process.
func NewStore(t *testing.T) *Store {
	t.Helper()
	dir := testaid.ShortDir(t)
	s := &Store{T: t, Dir: filepath.Join(dir, "data"), Endpoint: "unix://" + dir + "/k.sock"}
	cfg := embed.Config{DataDir: s.Dir, ListenClientURLs: []string{s.Endpoint}}
	cfg.Now = func() time.Time { return time.Unix(0, 0) } // only the objects have times
	s.Server = Embed(t, cfg)
	t.Cleanup(s.Stop)
	s.Client = Connect(t, s.Endpoint)
	return s
}

// NewData creates a data directory with a history: keys that were changed, deleted and
// created again, before and after a compaction, and a lease.
func NewData(t *testing.T) (dir string, keys int) {
	t.Helper()
	dir = t.TempDir()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(t.Context(), log, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, store.Listener{}) }()
	_, err = s.LeaseGrant(ctx, 7, 100)
	for i := range 120 {
		key := []byte(fmt.Sprint(i % 7))
		if i%5 == 0 {
			_, e := s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
			err = errors.Join(err, e)
		} else {
			_, e := s.Put(ctx, &pb.PutRequest{Key: key, Value: []byte("value"), Lease: int64(7 * (i % 2))})
			err = errors.Join(err, e)
		}
		if i == 60 {
			current, _ := s.Revision()
			_, e := s.Compact(ctx, &pb.CompactionRequest{Revision: current})
			err = errors.Join(err, e)
		}
	}
	keys = s.Keys()
	cancel()
	if err = errors.Join(err, <-done, log.Close()); err != nil {
		t.Fatal(err)
	}
	return dir, keys
}
