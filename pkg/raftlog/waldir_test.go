package raftlog_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// elsewhere returns a directory on another file system than that of other tests, if
// this machine has one: a rename from one to the other fails.
func elsewhere(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "keelson-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// oneNode are the options of a node alone with the data directory dir.
func oneNode(dir, walDir string) raftlog.Options {
	return raftlog.Options{Dir: dir, WALDir: walDir, Cluster: 7, ID: 1, Members: membersOf(1), Transport: newNetwork()}
}

// appendOne opens a node alone, appends a batch after head and closes the node.
func appendOne(t *testing.T, opt raftlog.Options, head eventlog.Head) eventlog.Head {
	t.Helper()
	n, err := raftlog.Open(t.Context(), opt)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	defer func() {
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}()
	if got, err := n.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil || got.Position > head.Position {
		t.Fatalf("Load: %+v, %v; want no more than %+v", got, err, head)
	}
	leaderOf(t, n)
	if at, err := n.Head(t.Context()); err != nil || at != head.Position {
		t.Fatalf("Head: %d, %v, want %d", at, err, head.Position)
	}
	return appendTo(t, n, head, "key")
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// runsPrograms keeps a test from running in parallel. Between fork and exec, a child holds the locks of all open
// WALs, so another test could not reopen its own.
func runsPrograms(t *testing.T) {
	t.Setenv("LC_ALL", "C") // makes t.Parallel panic
}

// TestWALDir: the log is where it is said to be, is found there, and can be moved.
func TestWALDir(t *testing.T) {
	t.Parallel()
	dir, fast := t.TempDir(), elsewhere(t)
	inside := filepath.Join(dir, "raft", "wal")
	has := func(at string, want bool) {
		t.Helper()
		files, err := filepath.Glob(filepath.Join(at, "*.wal"))
		if info, statErr := os.Lstat(at); err != nil || (statErr == nil && info.IsDir() && len(files) > 0) != want {
			t.Errorf("%s has %v, %v; want a log: %v", at, files, err, want)
		}
	}
	head := appendOne(t, oneNode(dir, ""), eventlog.Head{})
	has(inside, true)
	if files, err := filepath.Glob(filepath.Join(dir, "raft", "*", "pairing.json")); err != nil || len(files) > 0 {
		t.Errorf("a data directory with its log has %v, %v", files, err)
	}

	must(t, os.CopyFS(filepath.Join(fast, "wal"), os.DirFS(inside)), os.RemoveAll(inside)) // what mv does
	for range 2 {
		head = appendOne(t, oneNode(dir, fast), head)
	}
	has(inside, false)
	has(filepath.Join(fast, "wal"), true)
	head = appendOne(t, oneNode(dir, ""), head) // it stays where it is
	has(inside, false)
	if in, err := raftlog.Inspect(dir); err != nil || in.Last <= uint64(head.Position) {
		t.Errorf("Inspect: %+v, %v", in, err)
	}
	inData := filepath.Join(dir, "raft", "pairing.json")
	before, err := os.ReadFile(inData)
	must(t, err)
	head = appendOne(t, oneNode(dir, fast), head)
	must(t, os.WriteFile(inData, before, 0o600)) // as if killed before it was written there, too
	head = appendOne(t, oneNode(dir, fast), head)

	opt := oneNode(dir, fast)
	if err := raftlog.ForceNewCluster(t.Context(), opt, membersOf(1)[0]); err != nil {
		t.Fatalf("ForceNewCluster: %v", err)
	}
	head = appendOne(t, opt, head)

	other := filepath.Join(fast, "other")
	must(t, os.Mkdir(other, 0o700), os.Rename(filepath.Join(fast, "wal"), filepath.Join(other, "wal")))
	head = appendOne(t, oneNode(dir, other), head)

	must(t, os.Remove(inside), os.CopyFS(inside, os.DirFS(filepath.Join(other, "wal"))), os.RemoveAll(other)) // and back
	head = appendOne(t, oneNode(dir, ""), head)
	appendOne(t, oneNode(dir, ""), head)
	has(inside, true)
}

// TestOnlyLinkMoved: moving raft/wal to a second disk moves only the link. The node says so, and
// the command that it prints moves the log.
func TestOnlyLinkMoved(t *testing.T) {
	runsPrograms(t)
	dir, first, second := t.TempDir(), t.TempDir(), t.TempDir()
	head := appendOne(t, oneNode(dir, first), eventlog.Head{})
	must(t, os.Rename(filepath.Join(dir, "raft", "wal"), filepath.Join(second, "wal")))
	start := func() (command string) {
		logger, hook := test.NewNullLogger()
		opt := oneNode(dir, second)
		opt.Logger = logrus.NewEntry(logger)
		head = appendOne(t, opt, head)
		for _, entry := range hook.AllEntries() {
			if _, after, ok := strings.Cut(entry.Message, "To move the log, stop the node and run: "); ok {
				command = after
			}
		}
		return command
	}
	command := start()
	if command == "" {
		t.Fatal("no warning that the log is still on the first disk")
	}
	must(t, exec.CommandContext(t.Context(), "sh", "-c", command).Run(), os.RemoveAll(first))
	if command := start(); command != "" {
		t.Errorf("the node still advises %s", command)
	}
}

// TestWALDirRefused: a log that is not the one of the data directory is neither used nor
// taken for a new one, and the right one does as before.
func TestWALDirRefused(t *testing.T) {
	t.Parallel()
	for what, tt := range map[string]struct {
		first  string                                             // where the log is at first, below the directory for logs; empty: in the data directory
		change func(t *testing.T, dir, fast string) (undo func()) // with the node stopped
		second string
		want   string
	}{
		"in the data directory": {"", nil, "a", "is in"},
		"in another one":        {"a", nil, "b", "is in"},
		"gone": {"a", func(t *testing.T, _, fast string) func() {
			must(t, os.Rename(fast+"/a", fast+"/away"), os.Mkdir(fast+"/a", 0o700))
			return func() { must(t, os.Remove(fast+"/a"), os.Rename(fast+"/away", fast+"/a")) }
		}, "a", "is not in"},
		"gone, and none is named": {"a", func(t *testing.T, _, fast string) func() {
			must(t, os.Rename(fast+"/a", fast+"/away"))
			return func() { must(t, os.Rename(fast+"/away", fast+"/a")) }
		}, "", "is not in"},
		"moved, and none is named": {"", func(t *testing.T, dir, fast string) func() {
			must(t, os.Rename(dir+"/raft/wal", dir+"/away"))
			return func() { must(t, os.Rename(dir+"/away", dir+"/raft/wal")) }
		}, "", "is not in"},
		"an older copy": {"a", func(t *testing.T, dir, fast string) func() {
			must(t, os.CopyFS(fast+"/old", os.DirFS(fast+"/a")))
			n, err := raftlog.Open(t.Context(), oneNode(dir, fast+"/a")) // it may vote
			must(t, err)
			must(t, n.Close(), os.Rename(fast+"/a", fast+"/away"), os.Rename(fast+"/old", fast+"/a"))
			return func() { must(t, os.RemoveAll(fast+"/a"), os.Rename(fast+"/away", fast+"/a")) }
		}, "a", "do not belong together"},
		"another node's": {"", func(t *testing.T, dir, fast string) func() {
			stranger := oneNode(dir+"-stranger", fast+"/b")
			stranger.Cluster = 8
			appendOne(t, stranger, eventlog.Head{})
			must(t, os.Rename(dir+"/raft/wal", dir+"/away"))
			return func() { must(t, os.Rename(dir+"/away", dir+"/raft/wal")) }
		}, "b", "belongs to another node"},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			dir, fast := filepath.Join(t.TempDir(), "data"), t.TempDir()
			at := func(name string) string {
				if name == "" {
					return ""
				}
				return filepath.Join(fast, name)
			}
			head := appendOne(t, oneNode(dir, at(tt.first)), eventlog.Head{})
			undo := func() {}
			if tt.change != nil {
				undo = tt.change(t, dir, fast)
			}
			for range 2 {
				n, err := raftlog.Open(t.Context(), oneNode(dir, at(tt.second)))
				if err == nil {
					_ = n.Close()
				}
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Fatalf("Open: %v, want %q", err, tt.want)
				}
			}
			undo()
			appendOne(t, oneNode(dir, at(tt.first)), head)
		})
	}
}

// TestWALDirOfNewNode: a node without data takes no log that is there, of a node or of an
// etcd, and none of a first start that did not get far stands in its way.
func TestWALDirOfNewNode(t *testing.T) {
	t.Parallel()
	dir, fast := t.TempDir(), t.TempDir()
	appendOne(t, oneNode(dir+"/old", fast+"/a"), eventlog.Head{})
	must(t, os.MkdirAll(fast+"/etcd", 0o700), os.WriteFile(fast+"/etcd/0000000000000000-0000000000000000.wal", nil, 0o600))
	for name, want := range map[string]string{"a": "has the Raft log of a node", "etcd": "log of an etcd"} {
		if _, err := raftlog.Open(t.Context(), oneNode(dir+"/new", filepath.Join(fast, name))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	for name, next := range map[string]string{"same": fast + "/same", "other": fast + "/next", "none": ""} {
		data := filepath.Join(dir, name)
		n, err := raftlog.Open(t.Context(), oneNode(data, filepath.Join(fast, name)))
		must(t, err)
		must(t, n.Close(), os.Remove(data+"/raft/node.json")) // which comes after the log
		head := appendOne(t, oneNode(data, next), eventlog.Head{})
		appendOne(t, oneNode(data, next), head)
	}
}

// TestCopyOfDataDir: a copy does not take the original's log unasked, and the advice works.
func TestCopyOfDataDir(t *testing.T) {
	runsPrograms(t)
	dir, fast := t.TempDir(), t.TempDir()
	head := appendOne(t, oneNode(dir, fast), eventlog.Head{})
	copied, copiedLog := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "log")
	must(t, exec.Command("cp", "-a", dir, copied).Run())
	if _, err := raftlog.Open(t.Context(), oneNode(copied, "")); err == nil || !strings.Contains(err.Error(), "is a copy of") {
		t.Fatalf("Open of the copy: %v", err)
	}
	must(t, exec.Command("cp", "-a", fast, copiedLog).Run(), os.Remove(filepath.Join(copied, "raft", "wal")))
	appendOne(t, oneNode(copied, copiedLog), head)
	head = appendOne(t, oneNode(dir, ""), head)

	successor := filepath.Join(t.TempDir(), "data")
	must(t, exec.Command("cp", "-a", dir, successor).Run())
	appendOne(t, oneNode(successor, fast), head)
}

// TestWALInUse: a copy of a data directory leads to the log of the node that it is a copy
// of, which is not touched while that runs, or removed.
func TestWALInUse(t *testing.T) {
	t.Parallel()
	dir, fast := t.TempDir(), t.TempDir()
	data, copied := dir+"/data", dir+"/copy"
	head := appendOne(t, oneNode(data, fast), eventlog.Head{})
	n, err := raftlog.Open(t.Context(), oneNode(data, fast))
	must(t, err)
	must(t, os.CopyFS(copied, os.DirFS(data)))
	if _, err := raftlog.Open(t.Context(), oneNode(copied, "")); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("Open of a copy: %v", err)
	}
	must(t, n.Close(), raftlog.Forget(copied))
	appendOne(t, oneNode(data, fast), head)
	must(t, raftlog.Forget(data))
	if _, err := os.Stat(fast + "/wal"); !os.IsNotExist(err) {
		t.Errorf("the log of a node that is no more: %v", err)
	}
}

// TestSnapshotCutOff: a received snapshot is taken after a crash in any step of that,
// wherever the Raft log is.
func TestSnapshotCutOff(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, fast := range []string{"", elsewhere(t)} {
		net, dir := newNetwork(), t.TempDir()
		leader := leaderOf(t, nodesOf(t, net, dir, 1)...)
		fill(t, leader, eventlog.Head{}, 3)
		var whole bytes.Buffer
		must(t, leader.WriteSnapshot(t.Context(), &whole))
		net.walDirs = fast
		for i, step := range []string{"received", "database moved", "log begun", "old log aside", "new log there", "old log gone"} {
			id := uint64(i + 2)
			joining := startNode(t, net, dir, id, nil)
			must(t, joining.ReadSnapshot(t.Context(), bytes.NewReader(whole.Bytes())))
			<-joining.Failed()
			must(t, joining.Close())
			data := filepath.Join(dir, "node"+string(rune('0'+id)))
			cutOff(t, data, raftlog.Identity{Cluster: 7, Node: id}, i)
			joining = startNode(t, net, dir, id, nil)
			t.Logf("log in %q, a crash after: %s", fast, step)
			sameBatches(t, leader, joining)
			must(t, joining.Close())
			at, err := filepath.EvalSymlinks(filepath.Join(data, "raft", "wal"))
			must(t, err)
			want := filepath.Join(data, "raft", "wal")
			if fast != "" {
				want = filepath.Join(fast, filepath.Base(data), "wal")
			}
			if at != want {
				t.Errorf("the log is in %s, want %s", at, want)
			}
			for _, pattern := range []string{at + ".*", filepath.Join(data, "raft", "snapshot*")} {
				if left, err := filepath.Glob(pattern); err != nil || len(left) > 0 {
					t.Errorf("%v is left, %v", left, err)
				}
			}
		}
	}
}

// cutOff makes of a data directory with a received snapshot what a crash after so many
// steps of taking it leaves.
func cutOff(t *testing.T, data string, id raftlog.Identity, steps int) {
	t.Helper()
	if steps == 0 {
		return
	}
	received := filepath.Join(data, "raft", "snapshot")
	at, err := filepath.EvalSymlinks(filepath.Join(data, "raft", "wal"))
	must(t, err)
	if steps <= 2 {
		for _, suffix := range []string{"-wal", "-shm"} {
			_ = os.Remove(filepath.Join(data, layout.Database+suffix)) // there may be none
		}
		must(t, os.Rename(filepath.Join(received, layout.Database), filepath.Join(data, layout.Database)))
		if steps == 2 {
			must(t, os.Mkdir(at+".next", 0o700), os.WriteFile(at+".next/0000000000000000-0000000000000000.wal", []byte("a part"), 0o600))
		}
		return
	}
	said, err := os.ReadFile(filepath.Join(received, "snapshot.json"))
	must(t, err)
	must(t, os.CopyFS(at+".copy", os.DirFS(at)))
	must(t, raftlog.InstallSnapshot(data, id))
	must(t, os.Mkdir(received, 0o700), os.WriteFile(filepath.Join(received, "snapshot.json"), said, 0o600))
	switch steps {
	case 3:
		must(t, os.Rename(at, at+".next"), os.Rename(at+".copy", at+".old"))
	case 4:
		must(t, os.Rename(at+".copy", at+".old"))
	default:
		must(t, os.RemoveAll(at+".copy"))
	}
}
