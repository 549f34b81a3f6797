package store

import (
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// A tenant that arrives from another server brings clients that have seen that server's
// revisions. Two things keep them correct, and neither compacts anything: the revision is
// raised above all that they know, and their user gets ErrCompacted below that point
// (checkOldest in pkg/server).

// raisesTo returns the revision that r asks for, if it is a put of a rolemark.RaiseKey by
// root.
func (ev *evaluation) raisesTo(r *pb.PutRequest) (revision int64, ok bool) {
	if !strings.HasPrefix(stringOf(r.Key), rolemark.RaiseKey) || ev.state.auth.Enabled() && !ev.state.auth.HasRole(ev.user, auth.Root) {
		return 0, false
	}
	revision, err := strconv.ParseInt(string(r.Value), 10, 64)
	return revision, err == nil && revision <= rolemark.MaxRevision
}
