package past

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

// startServer starts a keelson and returns how to connect to it.
func startServer(t *testing.T) func() *clientv3.Client {
	t.Helper()
	dir, err := os.MkdirTemp("", "kp") // short enough for a unix socket
	testaid.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	config := embed.DefaultConfig()
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	config.DataDir, config.Logger = dir+"/data", logrus.NewEntry(logger)
	config.ListenClientURLs = []string{"unix://" + dir + "/k.sock"}
	server, err := embed.Start(t.Context(), config)
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, server.Close()) })
	return func() *clientv3.Client {
		client, err := remote.Dial(t.Context(), remote.Config{Endpoints: server.Endpoints()})
		testaid.Must(t, err)
		return client
	}
}

// readers are the server itself, a snapshot of it, and a copy.
func readers(t *testing.T, connect func() *clientv3.Client) map[string]Reader {
	t.Helper()
	live, err := OpenServer(t.Context(), connect(), remote.ReadOptions{})
	testaid.Must(t, err)
	client := connect()
	src, err := remote.OpenSnapshot(t.Context(), client, snapshot.Aside{}, func(file *os.File) (*etcdfile.Reader, error) {
		return etcdfile.OpenFile(t.Context(), file, etcdfile.OpenOptions{})
	}, nil)
	testaid.Must(t, err)
	testaid.Must(t, client.Close())
	again, err := OpenServer(t.Context(), connect(), remote.ReadOptions{})
	testaid.Must(t, err)
	copied, err := Copy(t.Context(), again, snapshot.Aside{})
	testaid.Must(t, err)
	other := &server{client: connect()} // as of a server without a History service
	testaid.Must(t, other.open(t.Context(), remote.ReadOptions{}))
	all := map[string]Reader{"server": live, "other server": other, "snapshot": OfSource(src, snapshot.Aside{}, nil), "copy": copied}
	t.Cleanup(func() {
		for _, r := range all {
			testaid.Must(t, r.Close())
		}
	})
	return all
}

func put(t *testing.T, c *clientv3.Client, key, value string) int64 {
	t.Helper()
	resp, err := c.Put(t.Context(), key, value)
	testaid.Must(t, err)
	return resp.Header.Revision
}

type finder func(context.Context, func(*Version) error) error

// found is what a call finds, a line for each version.
func found(t *testing.T, find finder) string {
	t.Helper()
	var lines []string
	testaid.Must(t, find(t.Context(), func(v *Version) error {
		line := fmt.Sprintf("%d %s=%s created %d before %s", v.Revision, v.Key, v.Value, v.Created, v.Before)
		if v.Deleted {
			line = fmt.Sprintf("%d %s deleted before %s", v.Revision, v.Key, v.Before)
		}
		lines = append(lines, line)
		return nil
	}))
	return strings.Join(lines, "\n")
}

func TestReaders(t *testing.T) {
	connect := startServer(t)
	c := connect()
	t.Cleanup(func() { _ = c.Close() })
	put(t, c, "/a/x", "1") // 2
	put(t, c, "/a/y", "2")
	put(t, c, "/b/x", "3")
	put(t, c, "/a/x", "4") // 5
	for name, r := range readers(t, connect) {
		if newest, compacted := r.Revisions(); newest != 5 || compacted != 0 {
			t.Errorf("%s, never compacted: revisions %d, %d", name, newest, compacted)
		}
		got := found(t, func(ctx context.Context, fn func(*Version) error) error {
			return r.Versions(ctx, Selection{Ranges: []Range{Prefix("/a/")}, Before: true}, fn)
		})
		if want := "2 /a/x=1 created 2 before \n3 /a/y=2 created 3 before \n5 /a/x=4 created 2 before 1"; got != want {
			t.Errorf("%s, never compacted:\n%s", name, got)
		}
	}
	_, err := c.Delete(t.Context(), "/a/y") // 6
	testaid.Must(t, err)
	_, err = c.Compact(t.Context(), 6)
	testaid.Must(t, err)
	put(t, c, "/a/x", "7")                                       // 7
	_, err = c.Delete(t.Context(), "/a/", clientv3.WithPrefix()) // 8
	testaid.Must(t, err)
	put(t, c, "/a/z", "9")   // 9
	put(t, c, "/a/\xff", "") // 10
	put(t, c, "/b/x", "11")  // 11

	only := func(end string) Selection {
		return Selection{Ranges: []Range{Prefix("/")}, Match: func(key []byte) bool { return strings.HasSuffix(string(key), end) }}
	}
	for _, tt := range []struct {
		name string
		find func(Reader) finder
		want []string
	}{
		{"all versions", versions(In(Prefix("/a/"))), []string{
			"5 /a/x=4 created 2 before ", "6 /a/y deleted before ", "7 /a/x=7 created 2 before 4", "8 /a/x deleted before 7",
			"9 /a/z=9 created 9 before ", "10 /a/\xff= created 10 before ",
		}},
		{"all versions of one key", versions(In(Key("/a/x"))), []string{"5 /a/x=4 created 2 before ", "7 /a/x=7 created 2 before 4", "8 /a/x deleted before 7"}},
		{"all versions of some keys", versions(only("x")), []string{
			"4 /b/x=3 created 4 before ", "5 /a/x=4 created 2 before ", "7 /a/x=7 created 2 before 4", "8 /a/x deleted before 7", "11 /b/x=11 created 4 before 3",
		}},
		{"now", live(In(Prefix("")), 0), []string{"9 /a/z=9 created 9 before ", "10 /a/\xff= created 10 before ", "11 /b/x=11 created 4 before "}},
		{"then", live(In(Prefix("")), 7), []string{"7 /a/x=7 created 2 before ", "4 /b/x=3 created 4 before "}},
		{"as of the compact revision", live(In(Prefix("/a/")), 6), []string{"5 /a/x=4 created 2 before "}},
		{"some keys now", live(only("x"), 0), []string{"11 /b/x=11 created 4 before "}},
		{"some keys then", live(only("x"), 7), []string{"7 /a/x=7 created 2 before ", "4 /b/x=3 created 4 before "}},
		{"range by range", live(In(Key("/b/x"), Prefix("/a/z"), Prefix("/")), 0), []string{
			"11 /b/x=11 created 4 before ", "9 /a/z=9 created 9 before ", "10 /a/\xff= created 10 before ",
		}},
		{"versions in ranges", versions(In(Key("/b/x"), Key("/a/z"))), []string{"4 /b/x=3 created 4 before ", "9 /a/z=9 created 9 before ", "11 /b/x=11 created 4 before 3"}},
		{"nothing", live(In(Key("/a")), 0), nil},
	} {
		for name, r := range readers(t, connect) {
			got := strings.Split(found(t, tt.find(r)), "\n")
			if strings.HasPrefix(tt.name, "all versions of some") {
				slices.Sort(got[:2]) // what compaction left has no order
			}
			if got, want := strings.Join(got, "\n"), strings.Join(tt.want, "\n"); got != want {
				t.Errorf("%s, %s:\n%s\nwant\n%s", name, tt.name, got, want)
			}
		}
	}
	for name, r := range readers(t, connect) {
		for revision, want := range map[int64]error{5: ErrCompacted, 12: ErrFuture} {
			if err := r.Live(t.Context(), In(Prefix("")), revision, func(*Version) error { return nil }); !errors.Is(err, want) {
				t.Errorf("%s, revision %d: %v", name, revision, err)
			}
		}
		if got := found(t, func(ctx context.Context, fn func(*Version) error) error { return r.Versions(ctx, In(Key("/a/x")), fn) }); strings.Contains(got, "before 4") {
			t.Errorf("%s: nobody asked for what was before:\n%s", name, got)
		}
		stop := errors.New("stop")
		for _, find := range []finder{live(In(Prefix("")), 0)(r), versions(In(Prefix("")))(r)} {
			if err := find(t.Context(), func(*Version) error { return stop }); !errors.Is(err, stop) {
				t.Errorf("%s: an error of fn becomes %v", name, err)
			}
		}
	}
}

func versions(s Selection) func(Reader) finder {
	s.Before = true
	return func(r Reader) finder {
		return func(ctx context.Context, fn func(*Version) error) error { return r.Versions(ctx, s, fn) }
	}
}

func live(s Selection, revision int64) func(Reader) finder {
	return func(r Reader) finder {
		return func(ctx context.Context, fn func(*Version) error) error { return r.Live(ctx, s, revision, fn) }
	}
}

// TestShelf: what has no room in memory is as good in the file.
func TestShelf(t *testing.T) {
	s := &valueStore{budget: 10}
	all := []string{"12345", "", "123456", "12345", "7"}
	var found []valueRef
	for _, value := range all {
		k, err := s.put([]byte(value))
		testaid.Must(t, err)
		found = append(found, k)
	}
	if s.budget != 0 || s.size != 7 {
		t.Errorf("%d bytes have room in memory, and %d are in the file", s.budget, s.size)
	}
	for i, k := range found {
		if got, err := s.get(k); err != nil || string(got) != all[i] {
			t.Errorf("%q became %q, %v", all[i], got, err)
		}
		s.drop(k)
	}
	if s.budget != 10 {
		t.Errorf("in the end %d bytes have room", s.budget)
	}
	testaid.Must(t, s.close(nil))
}

func TestPrefix(t *testing.T) {
	for prefix, end := range map[string]string{"": "", "/a/": "/a0", "a\xff": "b", "\xff\xff": ""} {
		if got := Prefix(prefix); got.From != prefix || got.End != end {
			t.Errorf("%q: %q until %q", prefix, got.From, got.End)
		}
	}
}
