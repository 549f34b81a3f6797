package postgres

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

const (
	observerRest     = 50 * time.Millisecond
	observerDeadline = 34 * time.Second // kube-apiserver's
)

// view is what a client was shown of the whole store.
type view struct {
	source   string
	revision int64
	keys     map[string]int64 // their mod revisions; nil if it was shown only a revision
}

func viewOf(revision int64, kvs []*mvccpb.KeyValue) view {
	v := view{revision: revision, keys: map[string]int64{}}
	for _, kv := range kvs {
		v.keys[string(kv.Key)] = kv.ModRevision
	}
	return v
}

// A look is one request of an observer.
type look func(context.Context, *clientv3.Client) (view, error)

var allKeys = []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithKeysOnly()}

func list(options ...clientv3.OpOption) look {
	return func(ctx context.Context, c *clientv3.Client) (view, error) {
		resp, err := c.Get(ctx, "", slices.Concat(allKeys, options)...)
		if err != nil {
			return view{}, err
		}
		return viewOf(resp.Header.Revision, resp.Kvs), nil
	}
}

func failComparison(ctx context.Context, c *clientv3.Client) (view, error) {
	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("never"), "=", 1)).
		Then(clientv3.OpPut("never", "")).Else(clientv3.OpGet("", allKeys...)).Commit()
	if err != nil {
		return view{}, err
	}
	return viewOf(resp.Header.Revision, resp.Responses[0].GetResponseRange().GetKvs()), nil
}

func put(ctx context.Context, c *clientv3.Client) (view, error) {
	resp, err := c.Put(ctx, "observer/"+c.Endpoints()[0], "")
	if err != nil {
		return view{}, err
	}
	return view{revision: resp.Header.Revision}, nil
}

// observers look at the store in every way. Each way has its own goroutine, so one that waits for the database hides no other.
type observers struct {
	t       *testing.T
	ctx     context.Context //nolint:containedctx // ends the observers
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	// Guarded by mu.
	views     []view
	snapshots []string // files
}

func newObservers(t *testing.T) *observers {
	o := &observers{t: t}
	o.ctx, o.cancel = context.WithCancel(context.Background())
	t.Cleanup(o.end)
	return o
}

func (o *observers) end() {
	o.cancel()
	o.running.Wait()
}

// observing has the options of add.
type observing struct{ puts, mayFail bool }

// add observes a server, from the moment at which it listens.
func (o *observers) add(i *instance, how observing) {
	eager := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: observerRest, MaxDelay: observerRest}, MinConnectTimeout: faults.Patience}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{i.Endpoint}, DialOptions: []grpc.DialOption{grpc.WithConnectParams(eager)}, Logger: zap.NewNop(),
	})
	testaid.Must(o.t, err)
	o.t.Cleanup(func() {
		o.end()
		_ = c.Close()
	})
	looks := map[string]look{"a list": list(), "a serializable list": list(clientv3.WithSerializable()), "a failed comparison": failComparison}
	if how.puts {
		looks["a put"] = put
	}
	for name, look := range looks {
		o.running.Go(func() {
			for ; o.ctx.Err() == nil; time.Sleep(observerRest) {
				ctx, cancel := context.WithTimeout(o.ctx, observerDeadline)
				v, err := look(ctx, c)
				cancel()
				if err == nil {
					o.see(name+" through "+i.name, v)
				} else if !how.mayFail && o.ctx.Err() == nil {
					o.t.Errorf("%s through %s: %v", name, i.name, err)
					return
				}
			}
		})
	}
	o.running.Go(func() {
		for resp := range c.Watch(o.ctx, "", clientv3.WithPrefix()) {
			if resp.Err() == nil { // faults.Load reports watches that fail
				o.see("a watch through "+i.name, view{revision: resp.Header.Revision})
			}
		}
	})
}

func (o *observers) see(source string, v view) {
	o.mu.Lock()
	defer o.mu.Unlock()
	v.source = source
	o.views = append(o.views, v)
}

func byRevision(a, b view) int { return cmp.Compare(a.revision, b.revision) }

// newest returns the first view of the highest revision so far.
func (o *observers) newest() view {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.MaxFunc(o.views, byRevision)
}

// snapshot starts to take one. A crash may interrupt it.
func (o *observers) snapshot(i *instance) {
	c, file := i.client(o.t), filepath.Join(o.t.TempDir(), "snapshot")
	o.running.Go(func() {
		if err := saveSnapshot(o.ctx, c, file); err != nil {
			o.t.Logf("a snapshot through %s: %v", i.name, err)
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.snapshots = append(o.snapshots, file)
	})
}

func saveSnapshot(ctx context.Context, c *clientv3.Client, file string) error {
	stream, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer stream.Close()
	data, err := io.ReadAll(stream)
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o600)
}

// restore returns the view that a snapshot has.
func restore(t *testing.T, file string) view {
	t.Helper()
	program := harness.KeelsonBinary(t)
	server := harness.NewServer(t, harness.Keelson, program, "--datastore", "sqlite")
	data := filepath.Join(server.Dir, "data")
	out, err := exec.CommandContext(t.Context(), program, "snapshot", "restore", file, "--data-dir", data).CombinedOutput()
	if err != nil {
		t.Fatalf("restoring a snapshot: %v\n%s", err, out)
	}
	server.Restart()
	defer server.Kill()
	v, err := list()(t.Context(), faults.NewClient(t, server.Endpoint))
	testaid.Must(t, err)
	return v
}

// check is called after end. It compares each view with the log at its revision.
func (o *observers) check(log []faults.Event) {
	t := o.t
	t.Helper()
	for n, file := range o.snapshots {
		o.see(fmt.Sprint("snapshot ", n+1), restore(t, file))
	}
	slices.SortStableFunc(o.views, byRevision)
	keys := map[string]int64{}
	for _, v := range o.views {
		for ; len(log) > 0 && log[0].Revision <= v.revision; log = log[1:] {
			keys[log[0].Key] = log[0].Revision
			if log[0].Kind == "delete" {
				delete(keys, log[0].Key)
			}
		}
		if v.keys != nil && !maps.Equal(v.keys, keys) {
			t.Errorf("%s has shown revision %d as\n%v; the log has\n%v", v.source, v.revision, v.keys, keys)
			return
		}
	}
	t.Logf("%d views agree with the log, %d of them snapshots", len(o.views), len(o.snapshots))
}
