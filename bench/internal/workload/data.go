package workload

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// Data describes what a server holds before a workload.
type Data struct {
	Keys      int
	Size      int // bytes of each value
	Revisions int // number of additional revisions of the keys
	// Resources, unless 0, makes the data like a cluster's: the keys have this many
	// prefixes, values have 1 to 8 times Size, and the additional revisions are of random
	// keys.
	Resources int
}

// String returns a name for the data, which is also used in paths.
func (d Data) String() string {
	name := fmt.Sprintf("keys=%d,size=%d,revisions=%d", d.Keys, d.Size, d.Revisions)
	if d.Resources > 0 {
		name += fmt.Sprintf(",resources=%d", d.Resources)
	}
	return name
}

// key returns the i-th key, in their order.
func (d Data) key(i int) string {
	if d.Resources == 0 {
		return key(i)
	}
	return fmt.Sprintf("%sworkload-5d89f8b7c4-%07d", resource(i/d.perResource()), i)
}

func (d Data) perResource() int { return d.Keys / d.Resources }

// resource returns the prefix of the keys of a resource.
func resource(n int) string { return fmt.Sprintf("%sresource-%04d/", prefix, n) }

// size returns the size of the values of key i. Where sizes differ, a third of them is
// between each power of two and the next.
func (d Data) size(i int) int {
	if d.Resources == 0 {
		return d.Size
	}
	_, spread := math.Modf(float64(i) * math.Phi)
	return int(float64(d.Size) * math.Exp2(3*spread))
}

// Prefixes of the keys. The names are as long as those of Kubernetes.
const (
	prefix    = "/registry/pods/"
	newPrefix = "/registry/events/"
)

// Key returns the i-th key of the data.
func Key(i int) string { return key(i) }

// Value returns a value of this many bytes.
func Value(size int) string { return value(size) }

func key(i int) string {
	return fmt.Sprintf("%snamespace-%03d/workload-5d89f8b7c4-%07d", prefix, i/100000, i)
}

// noise is the source of all values: it cannot be compressed.
var noise = func() string {
	random := rand.New(rand.NewChaCha8([32]byte{1}))
	b := make([]byte, 4<<20)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return string(b)
}()

func value(size int) string {
	at := rand.IntN(len(noise) - size)
	return noise[at : at+size]
}

const (
	bulkLoaders = 16
	bulkPuts    = 100 // per transaction; etcd allows 128
	bulkWriters = 200

	// Up to this many keys are created one by one, as Kubernetes does. After a few large transactions,
	// etcd would have all data in its Raft log, which it holds in memory and replays at each start.
	mostSingly = 100_000
)

// Load writes the data to an empty server.
func Load(ctx context.Context, env *Env, data Data) error {
	if data.Keys == 0 {
		return nil
	}
	env.Data = data
	load := loadSingly
	if env.Bulk {
		env.Loaders = bulkWriters
		if data.Keys > mostSingly {
			load = loadBulk
		}
	}
	if err := env.connect(env.Loaders); err != nil {
		return err
	}
	if err := load(ctx, env, data); err != nil {
		return err
	}
	if data.Revisions > 0 {
		if err := loadRevisions(ctx, env, data, env.Loaders); err != nil {
			return err
		}
	}
	return env.expectCount(ctx, prefix, data.Keys)
}

func loadBulk(ctx context.Context, env *Env, data Data) error {
	group, ctx := errgroup.WithContext(ctx)
	for w := range bulkLoaders {
		group.Go(func() error {
			for from := w * bulkPuts; from < data.Keys; from += bulkLoaders * bulkPuts {
				var puts []clientv3.Op
				for i := from; i < min(from+bulkPuts, data.Keys); i++ {
					puts = append(puts, clientv3.OpPut(data.key(i), value(data.size(i))))
				}
				if _, err := env.client(w).Txn(ctx).Then(puts...).Commit(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func loadSingly(ctx context.Context, env *Env, data Data) error {
	group, ctx := errgroup.WithContext(ctx)
	for w := range env.Loaders {
		group.Go(func() error {
			for i := w; i < data.Keys; i += env.Loaders {
				if _, err := succeeded(createTxn(ctx, env.client(w), data.key(i), value(data.size(i)))); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// loadRevisions updates the keys in order, or random ones, and each key always with the
// same client.
func loadRevisions(ctx context.Context, env *Env, data Data, writers int) error {
	revisions, err := env.revisions(ctx)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for w := range writers {
		group.Go(func() error {
			i := w
			for n := w; n < data.Revisions; n += writers {
				if data.Resources > 0 {
					i = w + writers*rand.IntN(data.Keys/writers)
				}
				var err error
				if revisions[i], err = env.revise(ctx, w, i, revisions[i]); err != nil {
					return err
				}
				if i += writers; i >= data.Keys {
					i = w
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// revise creates a new revision of a key. Once in a million updates, kine may answer that
// the comparison failed although no other client writes the key. While data is loaded,
// this does not matter.
func (e *Env) revise(ctx context.Context, client, i int, revision int64) (int64, error) {
	for {
		resp, err := updateTxn(ctx, e.client(client), e.Data.key(i), value(e.Data.size(i)), revision)
		if err != nil {
			return 0, err
		}
		if resp.Succeeded {
			return resp.Header.Revision, nil
		}
		found := resp.Responses[0].GetResponseRange().GetKvs()
		if e.Bulk || len(found) != 1 {
			return 0, fmt.Errorf("the comparison of a transaction failed at revision %d", resp.Header.Revision)
		}
		revision = found[0].ModRevision
	}
}
