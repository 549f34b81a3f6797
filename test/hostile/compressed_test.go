package hostile

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// packed is a codec and a compressor for requests that were compressed in advance:
// repeating them costs the client almost nothing.
type packed struct{}

func (packed) Name() string                                 { return "gzip" }
func (packed) Marshal(v any) ([]byte, error)                { return v.([]byte), nil }
func (packed) Unmarshal([]byte, any) error                  { return nil }
func (packed) Compress(w io.Writer) (io.WriteCloser, error) { return open{w}, nil }
func (packed) Decompress(r io.Reader) (io.Reader, error)    { return r, nil }

type open struct{ io.Writer }

func (open) Close() error { return nil }

func init() { encoding.RegisterCompressor(packed{}) }

func pack(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if _, err := z.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// TestCompressed sends requests that are a thousand times as large as their compressed
// bytes.
func TestCompressed(t *testing.T) {
	tier.Full(t)
	s := start(t)
	conns := make([]*grpc.ClientConn, 8)
	for i := range conns {
		conns[i] = s.conn(t)
	}
	for _, tc := range []struct {
		name  string
		bytes int
		want  codes.Code
	}{
		{"above what writes may have", fitting + 64, codes.InvalidArgument},
		{"above what is received", 16 * mib, codes.ResourceExhausted},
	} {
		t.Run(tc.name, func(t *testing.T) {
			request := pack(t, &pb.PutRequest{Key: []byte("a"), Value: make([]byte, tc.bytes)})
			s.under(t, 700, func(t *testing.T) {
				err := parallel(scaled(t, 1000), func(i int) error {
					err := conns[i%len(conns)].Invoke(patient(t), pb.KV_Put_FullMethodName, request, nil,
						grpc.ForceCodec(packed{}), grpc.UseCompressor("gzip"))
					if code := status.Code(err); code != tc.want && code != codes.ResourceExhausted {
						return fmt.Errorf("%d bytes, %d on the wire: %w, want %v", tc.bytes, len(request), err, tc.want)
					}
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		})
	}
}
