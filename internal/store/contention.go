package store

import "time"

// contention guesses the fastest way to append beside other instances. A wrong guess costs a round
// trip or two. Its short periods are multiples of the log's response time, so they suit any distance.
type contention struct {
	foreign time.Time // when another instance's batch was last applied
	until   time.Time // a plain append would lose until then
	recent  time.Time // another instance's batch before this time follows closely on the last one

	commit    time.Duration // how long the last batch took once it was evaluated
	roundTrip time.Duration // the quickest read of the log; 0 before the first

	lingering backoff
}

// shared reports whether other instances write at all. Each kube-apiserver does every 10 s.
func (c *contention) shared() bool { return time.Since(c.foreign) < 30*time.Second }

func (c *contention) high() bool { return time.Now().Before(c.until) }

// slowCommit is the least time of a batch that counts as slow.
const slowCommit = 50 * time.Millisecond

// slow reports whether commits take much longer than round trips. A turn is then the fastest way to append, because
// it takes along all requests that arrive while it queues. After a rebase, they would queue for another round.
func (c *contention) slow() bool { return c.commit > max(slowCommit, 4*c.roundTrip) }

// queues reports whether a batch that is not rebased should begin with a turn.
func (c *contention) queues() bool { return c.high() || c.slow() && c.shared() }

func (c *contention) read(took time.Duration) {
	if c.roundTrip == 0 || took < c.roundTrip {
		c.roundTrip = took
	}
}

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
	if expected > 2 && s.rebases() && s.contention.lingering.try() {
		s.contention.lingering.note(s.queue.await(expected, min(took/2, maxLinger)))
	}
}
