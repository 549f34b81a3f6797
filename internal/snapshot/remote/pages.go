package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The size of a page: smaller pages cost round trips, larger ones cost memory on both
// sides. mostKeys small keys may be followed by as many large ones. With 1.5 MiB each,
// these are still within the 2 GiB that gRPC can carry.
const (
	firstPage = 100
	mostKeys  = 1000
	pageBytes = 4 << 20
)

// Reader reads the keys of a server at one revision, in order.
type Reader struct {
	client   *clientv3.Client
	kine     bool // the server is kine, not etcd or keelson
	revision int64
	limit    int64
	local    bool // requests are serializable

	kineFrom, kineEnd string // the widest range that this kine can list
}

// ReadOptions say how a server is read.
type ReadOptions struct {
	// Serializable reads the server's local data, which needs no leader and may be stale.
	Serializable bool

	// Key is a key that the user may read, if that does not hold for all keys. It need not
	// exist.
	Key string
}

// NewReader returns a reader for the present revision.
func NewReader(ctx context.Context, client *clientv3.Client) (*Reader, error) {
	return OpenReader(ctx, client, ReadOptions{})
}

// OpenReader is NewReader with options.
func OpenReader(ctx context.Context, client *clientv3.Client, opt ReadOptions) (*Reader, error) {
	r := &Reader{client: client, limit: firstPage, local: opt.Serializable}
	key, first := opt.Key, []clientv3.OpOption{clientv3.WithLimit(1), clientv3.WithKeysOnly()}
	if key == "" {
		key, first = "\x00", append(first, clientv3.WithFromKey())
	}
	resp, err := client.Get(ctx, key, append(first, r.always()...)...)
	// Only kine's responses have no cluster id. Some of its releases refuse this request.
	if err == nil && resp.Header.ClusterId == 0 || status.Code(err) == codes.Unimplemented || status.Code(err) == codes.Unknown {
		kineErr := r.openKine(ctx)
		if r.kine || err == nil {
			err = kineErr
		}
	}
	if err != nil {
		return nil, err
	}
	if !r.kine {
		r.revision = resp.Header.Revision
	}
	return r, nil
}

// IsKine reports whether the server is kine, which may refuse options such as WithKeysOnly.
func (r *Reader) IsKine() bool { return r.kine }

// always returns the options of every request.
func (r *Reader) always() []clientv3.OpOption {
	if r.local {
		return []clientv3.OpOption{clientv3.WithSerializable()}
	}
	return nil
}

// Revision returns the revision that is read.
func (r *Reader) Revision() int64 { return r.revision }

// At returns a reader for another revision, which may be compacted.
func (r *Reader) At(revision int64) *Reader {
	other := *r
	other.revision = revision
	return &other
}

// Bounds returns a range in the form that the server understands. An empty from means the
// first key; an empty end means no end. For kine, the result may cover further keys.
func (r *Reader) Bounds(from, end string) (string, string) {
	if r.kine {
		return r.kineBounds(from, end)
	}
	return cmp.Or(from, "\x00"), cmp.Or(end, "\x00")
}

// Each calls fn with the keys in [from, end), in order. Both may be empty, as in Bounds.
// opts are used for each page.
func (r *Reader) Each(ctx context.Context, from, end string, fn func(*mvccpb.KeyValue) error, opts ...clientv3.OpOption) error {
	next, bound := r.Bounds(from, end)
	compactSeen := false
	for {
		page := []clientv3.OpOption{clientv3.WithRev(r.revision)}
		if bound != "" {
			page = append(page, clientv3.WithRange(bound), clientv3.WithLimit(r.limit))
		}
		resp, err := r.client.Get(ctx, next, slices.Concat(page, r.always(), opts)...)
		if status.Code(err) == codes.ResourceExhausted && r.limit > 1 {
			r.limit /= 2 // these keys are larger than those before
			continue
		}
		if errors.Is(err, rpctypes.ErrCompacted) {
			return fmt.Errorf("revision %d was compacted while it was read: try again, at a time with fewer writes: %w", r.revision, err)
		}
		if err != nil {
			return err
		}
		bytes := 0
		for _, kv := range resp.Kvs {
			bytes += len(kv.Key) + len(kv.Value)
			if r.kine && (string(kv.Key) < from || end != "" && string(kv.Key) >= end) {
				continue
			}
			if r.kine && string(kv.Key) == compactKey {
				if kv.Version == 0 || compactSeen {
					continue
				}
				compactSeen = true
			}
			if err := fn(kv); err != nil {
				return err
			}
		}
		if !resp.More || len(resp.Kvs) == 0 {
			return nil
		}
		last := resp.Kvs[len(resp.Kvs)-1]
		next = string(last.Key) + "\x00"
		if r.kine && string(last.Key) == compactKey && last.Version > 0 {
			next = kineCompactKey + "\x00"
		}
		switch {
		case bytes > 2*pageBytes:
			r.limit = max(r.limit/2, 2)
		case bytes < pageBytes/2:
			r.limit = min(r.limit*2, mostKeys)
		}
	}
}
