package hostile

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestSmallMachine lets 200 clients write while others list 20,000 objects of 1 KiB, on a
// server that may use 192 MiB of memory. First one client lists, and there are no other
// objects; then 20 clients list at the same time, and the objects are a fifth of the
// data. KEELSON_HOSTILE_MEMORY sets another number of MiB.
func TestSmallMachine(t *testing.T) {
	tier.Full(t)
	limit := 192
	if env := os.Getenv("KEELSON_HOSTILE_MEMORY"); env != "" {
		var err error
		if limit, err = strconv.Atoi(env); err != nil {
			t.Fatal(err)
		}
	}
	s := &server{harness.StartWithin(t, backend(), limit)}
	value := bytes.Repeat([]byte("x"), 1024)
	const objects, writers = 20_000, 200
	for _, load := range []struct {
		name  string
		kind  string // what else is stored before
		n     int
		lists int // at the same time
	}{
		{"one list", "pods", objects, 1},
		{"twenty lists", "secrets", 4 * objects, 20},
	} {
		t.Run(load.name, func(t *testing.T) {
			s.fill(t, "/registry/"+load.kind+"/", load.n, value, 100)
			conns := make([]*grpc.ClientConn, writers+load.lists)
			for i := range conns {
				conns[i] = s.conn(t)
			}
			s.under(t, limit+s.Uncharged, func(t *testing.T) {
				err := parallel(len(conns), func(i int) error {
					if i < load.lists {
						return list(t, conns[i], objects*len(value))
					}
					for n := range 50 {
						key := fmt.Appendf(nil, "/registry/configmaps/%03d/%d", i, n)
						if _, err := pb.NewKVClient(conns[i]).Put(patient(t), &pb.PutRequest{Key: key, Value: value}); err != nil {
							return err
						}
					}
					return nil
				})
				if err != nil {
					t.Errorf("%v\n%s", err, s.LogTail(20))
				}
			})
		})
		if t.Failed() {
			return
		}
	}
}

// list lists all pods three times; each answer must have at least this many bytes.
func list(t *testing.T, conn *grpc.ClientConn, least int) error {
	for range 3 {
		var size int
		all := &pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0")}
		if err := conn.Invoke(patient(t), rangeMethod, all, &size, grpc.ForceCodecV2(sizeCodec{})); err != nil {
			return err
		}
		if size < least {
			return fmt.Errorf("a list has %d bytes", size)
		}
	}
	return nil
}
