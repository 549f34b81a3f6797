package server

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/health"
)

const (
	// A refusal counts this long even if another kube-apiserver is served.
	lockoutRetry = health.APIServerSilence

	// A kubelet restarts a failing kube-apiserver after 5 minutes at most.
	lockoutMemory = 6 * time.Minute
)

// apiServerKeys are parts of the keys that kube-apiserver and k3s use by themselves, under any prefix. A person who
// forgets to log in asks for other keys.
var apiServerKeys = [][]byte{
	[]byte("/leases/kube-system/apiserver-"), []byte("/masterleases/"), []byte("/registry/health"), compactKey,
}

var compactKey = []byte("compact_rev_key")

// lockout notices a kube-apiserver that authentication refuses. It cannot log in with a password.
type lockout struct {
	refused atomic.Pointer[time.Time] // its latest request
	served  atomic.Bool               // one has been served since
}

// observe records the result of a request while authentication is on.
func (l *lockout) observe(req any, err error, now func() time.Time) {
	switch {
	case err == nil:
		if l.refused.Load() != nil && !l.served.Load() && isFromAPIServer(req) {
			l.served.Store(true)
		}
	case isDenial(err) && isFromAPIServer(req):
		l.served.Store(false)
		l.refused.Store(new(now()))
	}
}

func (l *lockout) lasts(now time.Time) bool {
	refused := l.refused.Load()
	if refused == nil {
		return false
	}
	if l.served.Load() {
		return now.Sub(*refused) < lockoutRetry
	}
	return now.Sub(*refused) < lockoutMemory
}

func isDenial(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCPermissionDenied) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)
}

func isFromAPIServer(req any) bool { return apiServerKey(req) != nil }

// apiServerKey returns the key that shows a request to be a kube-apiserver's, or nil.
func apiServerKey(req any) []byte {
	var key []byte
	switch r := req.(type) {
	case *pb.RangeRequest:
		key = r.Key
	case *pb.TxnRequest:
		if len(r.Compare) > 0 {
			key = r.Compare[0].GetKey()
		}
	}
	isK3s := bytes.HasPrefix(key, []byte("/bootstrap")) // it reads this before it starts kube-apiserver
	if isK3s || isAPIServerKey(key) {
		return key
	}
	return nil
}

func isAPIServerKey(key []byte) bool {
	return slices.ContainsFunc(apiServerKeys, func(part []byte) bool { return bytes.Contains(key, part) })
}

// LocksOutAPIServer reports whether authentication has recently refused a kube-apiserver.
func (s *Server) LocksOutAPIServer() bool { return s.lockout.lasts(time.Now()) && s.authEnabled() }
