package forward

import (
	"cmp"
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// limit says how long one attempt of a request may take.
type limit struct {
	start   time.Time
	longest time.Duration // while there is a leader; 0 is unlimited
}

func (n *Node) limitOf(r *Request) limit {
	if r.Patient && r.Kind == 0 {
		return limit{start: time.Now()}
	}
	return limit{start: time.Now(), longest: cmp.Or(r.Limit, n.cfg.Timeout)}
}

// limitChecks is how often in a Config.Timeout the limits are checked.
const limitChecks = 8

// exceeded reports whether an attempt must end. A node without a leader lets its clients try another one.
func (n *Node) exceeded(l limit) bool {
	age := time.Since(l.start)
	switch {
	case l.longest > 0 && age >= l.longest:
		return true
	case age < n.cfg.Timeout:
		return false
	}
	leader, _ := n.cfg.Cluster.Leader()
	return leader.ID == 0
}

// withLimit returns a context that ends when l is exceeded.
func (n *Node) withLimit(ctx context.Context, l limit) (context.Context, context.CancelFunc) {
	var cancel context.CancelFunc
	if l.longest > 0 { // gRPC passes the deadline on to the leader
		ctx, cancel = context.WithDeadline(ctx, l.start.Add(l.longest))
	} else {
		ctx, cancel = context.WithCancel(ctx)
	}
	watch := time.AfterFunc(n.cfg.Timeout-time.Since(l.start), func() {
		defer cancel()
		for !n.exceeded(l) {
			if !jobs.Sleep(ctx, n.cfg.Timeout/limitChecks) {
				return
			}
		}
	})
	return ctx, func() {
		watch.Stop()
		cancel()
	}
}
