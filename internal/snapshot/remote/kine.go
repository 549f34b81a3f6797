package remote

import (
	"context"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Every kine answers the requests of kube-apiserver: for one key, or for a prefix that ends with a
// slash. Other ranges fail or return wrong keys, depending on the release and the database.

// Names that kine uses. It stores a client's compact_rev_key under the second name, and
// its own row under the first.
const (
	compactKey     = "compact_rev_key"
	kineCompactKey = "compact_rev_key_apiserver"
)

// firstKey and lastKey stand for the ends of the key space. kine does not support a range without an end, and
// PostgreSQL accepts only UTF-8 without zero bytes.
const (
	firstKey  = "\x01"
	lastKey   = "\U0010ffff"
	lastASCII = "\x7f" // replaces lastKey on MySQL, where kine's keys are ASCII
)

// openKine prepares r if the server is kine. The older releases always have the key /registry/health.
func (r *Reader) openKine(ctx context.Context) error {
	resp, err := r.client.Get(ctx, "/registry/health")
	if err != nil || resp.Header.ClusterId != 0 {
		return err
	}
	r.kine, r.revision = true, resp.Header.Revision
	ranged, err := r.client.Get(ctx, "/registry/h", clientv3.WithPrefix(), clientv3.WithLimit(1))
	if err != nil {
		return err
	}
	if len(ranged.Kvs) < len(resp.Kvs) { // an older release, which lists nothing but such prefixes
		r.kineFrom, r.kineEnd = "/", prefixEnd("/")
		return nil
	}
	r.kineFrom, r.kineEnd = firstKey, lastKey
	_, err = r.client.Get(ctx, lastASCII, clientv3.WithRange(lastKey), clientv3.WithLimit(1))
	if status.Code(err) == codes.Unknown {
		r.kineEnd = lastASCII
		return nil
	}
	return err
}

// kineBounds returns the narrowest request that covers a range. An empty end asks for one key.
func (r *Reader) kineBounds(from, end string) (string, string) {
	// Older releases match a single key with LIKE, and take a final slash for a prefix.
	if end == from+"\x00" && !strings.ContainsAny(from, `_%\^`) && !strings.HasSuffix(from, "/") {
		return max(from, firstKey), ""
	}
	for i := strings.LastIndexByte(from, '/'); i >= 0 && end != ""; i = strings.LastIndexByte(from[:i], '/') {
		if prefix := from[:i+1]; end <= prefixEnd(prefix) {
			return prefix, prefixEnd(prefix)
		}
	}
	return r.kineFrom, r.kineEnd
}
