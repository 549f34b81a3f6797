package store

import "time"

// contention guesses the fastest way to append beside other instances. A wrong guess costs a round
// trip or two. Its short periods are multiples of the log's response time, so they suit any distance.
type contention struct {
	foreign time.Time // when another instance's batch was last applied
	until   time.Time // a plain append would lose until then
	recent  time.Time // another instance's batch before this time follows closely on the last one

	rebasing, lingering backoff
}

// shared reports whether other instances write at all. Each kube-apiserver does every 10 s.
func (c *contention) shared() bool { return time.Since(c.foreign) < 30*time.Second }

func (c *contention) high() bool { return time.Now().Before(c.until) }

// followed records that a read of the log, begun at start, has found batches.
func (c *contention) followed(batches int, start time.Time) {
	dense := batches > 1 || start.Before(c.recent)
	c.recent = soonAfter(start)
	if dense {
		c.until = c.recent
	}
}

// wrote records whether a turn or a rebase, begun at start, has found batches.
func (c *contention) wrote(found bool, start time.Time) {
	c.until = time.Time{}
	if found {
		c.until = soonAfter(start)
	}
	c.recent = c.until
}

func soonAfter(start time.Time) time.Time {
	return time.Now().Add(min(2*time.Since(start), time.Second))
}

// backoff skips an optimization that keeps failing: 0, 1, 3, 7 and then 15 times.
type backoff struct{ skips, next int }

func (b *backoff) try() bool {
	if b.skips == 0 {
		return true
	}
	b.skips--
	return false
}

func (b *backoff) note(succeeded bool) {
	if succeeded {
		b.next = 0
		return
	}
	b.skips, b.next = b.next, min(2*b.next+1, 15)
}

// maxLinger is enough for a busy client to send its next request.
const maxLinger = 5 * time.Millisecond

// linger gives the clients of a batch that took this long a moment to join the next one. Otherwise
// two groups of busy clients would alternate, and each write would take two round trips.
func (s *Store) linger(expected int, took time.Duration) {
	switch {
	case expected <= 2:
	case s.opt.Forwarded && took >= maxLinger:
		// Clients of other nodes return a round trip later, so they never all arrive.
		s.queue.await(expected, min(took/8, maxLinger))
	case s.rebases() && s.contention.lingering.try():
		s.contention.lingering.note(s.queue.await(expected, min(took/2, maxLinger)))
	}
}
