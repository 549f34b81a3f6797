package embed

import (
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/server"
)

// fastWrite is less than any hold of the write lock that counts as slow.
const fastWrite = 50 * time.Millisecond

// progress returns how well this server works, for status, /readyz and the metrics.
func (b *backend) progress() (p health.Progress) {
	awaited := "the database or the link to it"
	if n := b.node; n != nil {
		p, awaited = n.Vitals(), "its disk or for a majority of the nodes"
	} else if shared := sharedOf(b.newest().data); shared != nil {
		writes := b.commits.recent.Read(time.Now())
		p.Slow = shared.LessorRole().Slow()
		p.Fast = !p.Slow && writes.Peak > 0 && writes.Least > 0 && writes.Least < fastWrite
	} else if b.set.place.Directory() != "" {
		p.SyncSeconds, awaited = b.commits.recent.Read(time.Now()).Least.Seconds(), "its disk"
	}
	p.Actions, p.DisabledActions = b.set.actions.Latest(), b.set.actions.Disabled()
	p.Handover, p.Unable = b.judge.LastHandover(), b.judge.Unable()
	p.PendingSeconds = max(p.PendingSeconds, b.newest().store.Pending().Seconds())
	if p.Blocked == "" && p.PendingSeconds >= server.DefaultRequestTimeout.Seconds() {
		p.Blocked = fmt.Sprintf("a write has waited over %v for %s", server.DefaultRequestTimeout, awaited)
	}
	return p
}

// checkWrites is server.Config.CheckWrites.
func (b *backend) checkWrites() error {
	if cause := b.progress().Blocked; cause != "" {
		return errors.New("this server cannot write: " + cause)
	}
	return nil
}
