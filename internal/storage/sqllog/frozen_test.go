package sqllog_test

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// transfer is a write that sends or receives a large value while it has the head's lock.
type transfer struct {
	rebased, sending bool
	size             int // of the value that it sends, if not the default
}

// start returns when the transfer is stuck in r, or nil if it has ended earlier. The survivor can append after p.head.
func (c transfer) start(t *testing.T, p *pair, r *relay) <-chan error {
	t.Helper()
	own, missed := putsAt(p.head, "own"), putsAt(p.head, "missed")
	var write func(context.Context) error
	if c.rebased {
		_, appendRebased := p.loadRebasing(t, r.url)
		write = func(ctx context.Context) error {
			_, err := appendRebased(ctx, own, termsOf(own))
			return err
		}
	} else {
		log := p.load(t, r.url, sharedtest.Quiet())
		own = putsAt(headOf(missed), "own")
		write = func(ctx context.Context) error {
			return log.(sqllog.Operations).AppendInTurn(ctx, missed.Base, func([]eventlog.Batch) (*eventlog.Batch, error) { return own, nil })
		}
	}
	if c.sending {
		// More than the relay reads at once, but small, because encoding it counts as silence.
		own.Records[0].Value = make([]byte, cmp.Or(c.size, 128<<10))
	} else {
		missed.Records[0].Value = make([]byte, 3<<20) // fills the sockets
	}
	testaid.Must(t, p.survivor.Append(t.Context(), missed))
	p.head = headOf(missed)
	r.pauseAfter.Store(96 << 10)
	result := make(chan error, 1)
	var writing sync.WaitGroup
	t.Cleanup(writing.Wait)
	writing.Go(func() { result <- write(t.Context()) })
	select {
	case <-r.paused:
	case err := <-result:
		t.Log(err)
		return nil
	}
	return result
}

// TestFrozenTransfer: an instance that freezes within a large message loses the lock long before heartbeat.Limit.
func TestFrozenTransfer(t *testing.T) {
	heartbeat.SetLimit(time.Hour)
	t.Cleanup(func() { heartbeat.SetLimit(0) })
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		for name, c := range map[string]transfer{
			"turn receives": {}, "turn sends": {sending: true},
			"rebase receives": {rebased: true}, "rebase sends": {rebased: true, sending: true},
		} {
			if d.pg == nil && c.rebased {
				continue
			}
			t.Run(name, func(t *testing.T) {
				var p *pair
				testaid.Eventually(t, "the transfer begins before a busy machine has cost it the lock", func() bool {
					p = newPair(t, d.fresh())
					return c.start(t, p, newRelay(t, p.url(p.name))) != nil
				})
				testaid.Must(t, p.put(t.Context(), p.survivor))
			})
		}
	})
}
