package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/testaid"
)

// received counts the compressed and the uncompressed messages that a client gets.
type received struct{ packed, plain atomic.Int64 }

func (r *received) HandleRPC(_ context.Context, s stats.RPCStats) {
	if p, ok := s.(*stats.InPayload); ok && p.CompressedLength != p.Length {
		r.packed.Add(1)
	} else if ok {
		r.plain.Add(1)
	}
}

func (r *received) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (r *received) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (r *received) HandleConn(context.Context, stats.ConnStats)                       {}

// packing returns a connection to m that compresses its requests.
func packing(t *testing.T, m *member, got *received) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///member", grpc.WithContextDialer(m.dialer), grpc.WithStatsHandler(got),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.UseCompressor("gzip")))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestCompressed: requests of any size may be compressed, on every node. The responses
// to them are compressed only if they are small: a compressed copy of a large one would
// take memory that the budget does not count.
func TestCompressed(t *testing.T) {
	for _, m := range startPair(t, nil) {
		ctx := testaid.Context(t)
		var got received
		conn := packing(t, m.member, &got)
		kv := pb.NewKVClient(conn)
		text, noise := bytes.Repeat([]byte("text"), 300<<10), make([]byte, 1<<20)
		_, _ = rand.Read(noise)
		for _, value := range [][]byte{{}, []byte("short"), text[:smallRequestBytes], text, noise} {
			if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value}); err != nil {
				t.Fatalf("a put of %d bytes: %v", len(value), err)
			}
			resp, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			if err != nil || len(resp.Kvs) != 1 || !bytes.Equal(resp.Kvs[0].Value, value) {
				t.Fatalf("a get of %d bytes: %v", len(value), err)
			}
		}
		if got.packed.Load() == 0 {
			t.Error("no response was compressed")
		}
		got.packed.Store(0)
		list, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		if err != nil || len(list.Kvs) != 1 || got.packed.Load() != 0 {
			t.Errorf("a list: %d keys, %v, %d times compressed", len(list.GetKvs()), err, got.packed.Load())
		}
		stream, err := kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil || got.packed.Load() != 0 {
			t.Errorf("a stream: %v, %d times compressed", err, got.packed.Load())
		}
		_, err = kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 8<<20)})
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a put of 8 MiB: %v", err)
		}
	}
}

// TestCutOffRequest: if a compressed request is cut off, the rest is not taken for a
// shorter request.
func TestCutOffRequest(t *testing.T) {
	u := newDecompressor(1 << 20)
	for _, size := range []int{100, smallRequestBytes, 100 << 10} {
		var packed bytes.Buffer
		z, err := encoding.GetCompressor(u.Type()).Compress(&packed)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.CopyN(z, rand.Reader, int64(size))
		_ = z.Close()
		if got, err := u.Do(bytes.NewReader(packed.Bytes())); err != nil || len(got) != size {
			t.Errorf("%d bytes of %d, %v", len(got), size, err)
		}
		for _, missing := range []int{1, 8, packed.Len() / 2, packed.Len()} {
			if _, err := u.Do(bytes.NewReader(packed.Bytes()[:packed.Len()-missing])); err == nil && missing < packed.Len() {
				t.Errorf("%d bytes, of which %d are missing, were taken", size, missing)
			}
		}
	}
}
