package health

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestSwappedAddresses(t *testing.T) {
	for id, want := range map[string]string{"c": "at its own peer URL", "d": "separate cluster"} {
		answer := func(_ context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			reply.(*wrapperspb.BytesValue).Value = []byte(`{"via":"` + id + `","nodes":[{"id":"` + id + `"}]}`)
			return nil
		}
		conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(answer))
		if err != nil {
			t.Fatal(err)
		}
		r := soundCluster()
		askPeer(t.Context(), conn, &r.Nodes[0], []*pb.Member{{ID: 0xa}, {ID: 0xb}, {ID: 0xc}})
		_ = conn.Close() // never connected
		r.Judge()
		if text := strings.Join(strings.Fields(r.Text()), " "); !strings.Contains(text, want) {
			t.Errorf("%s answers for a: %s", id, text)
		}
	}
}

// A replacement may spell the lost node's address differently, and is then added beside it.
func TestReplacementAtSameAddress(t *testing.T) {
	for role, want := range map[string]bool{Learner: true, Voter: false} {
		r := soundCluster()
		r.Nodes[2] = Node{ID: "c", Name: "c", Role: Voter, State: Down, Cause: causeSwapped, Error: errSwapped.Error()}
		r.Nodes = append(r.Nodes, Node{ID: "d", Name: "d", Role: role, State: Up})
		r.Judge()
		if text := strings.Join(strings.Fields(r.Text()), " "); strings.Contains(text, "keelson member remove c") != want {
			t.Errorf("with a new %s: %s", role, text)
		}
	}
}
