package server

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logtest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestSlowRequestFields: the line has keys, counts and sizes, and no secrets.
func TestSlowRequestFields(t *testing.T) {
	logger, logs := logtest.NewNullLogger()
	m := startMember(t, memberOptions{config: func(c *Config) { c.SlowRequest, c.Logger = time.Nanosecond, logrus.NewEntry(logger) }})
	a, end, secret := []byte("a"), []byte("b"), []byte("secret")
	list := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: a, RangeEnd: end}}}
	for _, tt := range []struct {
		method    string
		req, resp proto.Message
		want      logrus.Fields // besides the sizes
	}{
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: a, Value: secret}, new(pb.PutResponse), logrus.Fields{"key": "a", "response-count": 0}},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("a\n" + strings.Repeat("x", 1<<20))}, new(pb.PutResponse),
			logrus.Fields{"key": `a\n` + strings.Repeat("x", maxLoggedBytes-2) + "...", "response-count": 0}},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: a}, new(pb.RangeResponse), logrus.Fields{"key": "a", "response-count": 1}},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: a, RangeEnd: end, Limit: 5, Revision: 3}, new(pb.RangeResponse),
			logrus.Fields{"key": "a", "range-end": "b", "limit": 5, "revision": 3, "response-count": 2}},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{list, put(end, secret, 0)}}, new(pb.TxnResponse),
			logrus.Fields{"key": "a", "range-end": "b", "operations": 2, "response-count": 2}},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{}, new(pb.TxnResponse), logrus.Fields{"operations": 0, "response-count": 0}},
		{pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: a, RangeEnd: end}, new(pb.DeleteRangeResponse),
			logrus.Fields{"key": "a", "range-end": "b", "response-count": 2}},
		{pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: "u", Password: "secret"}, new(pb.AuthUserAddResponse), logrus.Fields{}},
	} {
		succeeds(t)(nil, m.conn.Invoke(testaid.Context(t), tt.method, tt.req, tt.resp))
		if len(tt.want) > 0 {
			tt.want["request-bytes"], tt.want["response-bytes"] = proto.Size(tt.req), proto.Size(tt.resp)
		}
		got := maps.Clone(logs.LastEntry().Data)
		for _, always := range []string{"method", "took", "code", "client"} {
			delete(got, always)
		}
		if fmt.Sprint(got) != fmt.Sprint(tt.want) {
			t.Errorf("%s: got %v, want %v", tt.method, got, tt.want)
		}
	}
}
