package server

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestLockout(t *testing.T) {
	get := func(key string) any { return &pb.RangeRequest{Key: []byte(key)} }
	renewal := &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("/tenant/leases/kube-system/apiserver-x")}}}
	for name, tt := range map[string]struct {
		req    any
		err    error
		served any
		after  time.Duration
		want   bool
	}{
		"no user":                 {req: get("/registry/health"), err: rpctypes.ErrGRPCUserEmpty, want: true},
		"no rights":               {req: renewal, err: rpctypes.ErrGRPCPermissionDenied, want: true},
		"k3s starts":              {req: get("/bootstrap"), err: rpctypes.ErrGRPCUserEmpty, want: true},
		"it crashes in a loop":    {req: renewal, err: rpctypes.ErrGRPCUserEmpty, served: get("/k"), after: 5 * time.Minute, want: true},
		"another one is served":   {req: renewal, err: rpctypes.ErrGRPCUserEmpty, served: renewal, after: 10 * time.Second, want: true},
		"it has got its rights":   {req: renewal, err: rpctypes.ErrGRPCUserEmpty, served: renewal, after: time.Minute},
		"it was stopped":          {req: renewal, err: rpctypes.ErrGRPCUserEmpty, after: 10 * time.Minute},
		"a person without a user": {req: get("/registry/"), err: rpctypes.ErrGRPCUserEmpty},
		"another error":           {req: renewal, err: rpctypes.ErrGRPCNoLeader},
	} {
		var l lockout
		began := time.Now()
		l.observe(tt.req, tt.err, func() time.Time { return began })
		l.observe(tt.served, nil, time.Now)
		if got := l.lasts(began.Add(tt.after)); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}
