package hostselect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/testaid"
)

// These tests cover orders and delays that real servers cannot produce reliably.
// test/postgres has the same rules on real servers.

const testTimeout = 10 * time.Second

var (
	errBusy    = errors.New("too many connections")
	errRefused = &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	errLogin   = errors.New("access denied")
)

// fakeHost has one batch for each letter of log, with that letter as its id. "-" is compacted.
type fakeHost struct {
	log              string
	epoch, guard     int64 // minus 1
	peers, instances int
	follows, empty   bool
	readOnly         bool
	delay            time.Duration
	err              error
	next             string // log after the first read
	later            error  // of every query after the first read
	reads            int
}

func batchAt(log string, position int) logstate.Place {
	return logstate.Place{Position: eventlog.Position(position), ID: eventlog.BatchID{log[position-1]}}
}

func (h *fakeHost) Head(context.Context) (logstate.Counters, error) {
	if h.reads++; h.empty || h.reads > 1 && h.later != nil {
		return logstate.Counters{}, h.later
	}
	p := batchAt(h.log, len(h.log))
	h.log = cmp.Or(h.next, h.log)
	return logstate.Counters{Position: int64(p.Position), Batch: p.HeadID(), Epoch: h.epoch + 1, Guard: h.guard + 1}, nil
}

func (h *fakeHost) BatchAt(_ context.Context, position int64) ([]byte, error) {
	if p := batchAt(h.log, int(position)); p.ID[0] != '-' {
		return p.HeadID(), h.later
	}
	return nil, h.later
}

func (h *fakeHost) Instances(context.Context, time.Duration) (int, error) {
	return h.instances, h.later
}

type fakeHosts map[string]*fakeHost

func (f fakeHosts) Probe(ctx context.Context, host string) (*Probe, error) {
	h := f[host]
	select {
	case <-time.After(h.delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if h.err != nil {
		return nil, h.err
	}
	p := &Probe{Reader: h, Close: func() {}, Peers: h.peers, Follows: h.follows}
	if h.readOnly {
		p.Unwritable = errors.New("read-only")
	}
	return p, nil
}

func (fakeHosts) Busy(err error) bool { return errors.Is(err, errBusy) }

// fakeLog has seen one batch for each of its letters. It runs nothing in the background.
type fakeLog string

func (l fakeLog) Known() (logstate.Past, int64) {
	if l == "" {
		return logstate.Past{}, 0
	}
	p := batchAt(string(l), len(l))
	return logstate.Past{Seen: p, Given: p, Epoch: 1}, 1
}

func (fakeLog) Switched()                             {}
func (fakeLog) Background(func(context.Context)) bool { return false }

// selector returns a Selector whose log has seen the batches in seen on the host current.
func (f fakeHosts) selector(seen, current string) *Selector {
	last := Selection{Host: current, source: current != ""}
	return &Selector{Prober: f, Timeout: testTimeout, Log: fakeLog(seen), Logger: testaid.NoLog(), last: last}
}

// pick returns the selected host, or the error's text.
func (f fakeHosts) pick(ctx context.Context, s *Selector) string {
	host, err := s.Select(ctx, slices.Sorted(maps.Keys(f)))
	if err != nil {
		return err.Error()
	}
	return host
}

func TestSelect(t *testing.T) {
	const silent = time.Hour
	for name, tt := range map[string]struct {
		a, b          fakeHost
		seen, current string
		replicas      bool
		want          string // the host, or part of the error
	}{
		"equal at the start":            {a: fakeHost{log: "xy"}, b: fakeHost{log: "xy"}, want: "a"},
		"equal stays":                   {a: fakeHost{log: "xy"}, b: fakeHost{log: "xy"}, seen: "xy", current: "b", want: "b"},
		"behind at the start":           {a: fakeHost{log: "x"}, b: fakeHost{log: "xy"}, want: "b"},
		"behind another instance":       {a: fakeHost{log: "x"}, b: fakeHost{log: "xy"}, seen: "x", current: "a", want: "b"},
		"newest is slow at the start":   {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", delay: testTimeout / 2}, want: "b"},
		"newest is slow":                {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", delay: testTimeout / 2}, seen: "xy", current: "b", want: "b"},
		"newest is full":                {a: fakeHost{log: "x"}, b: fakeHost{err: errBusy}, seen: "xy", current: "b", want: "cannot tell"},
		"newest is read-only":           {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", readOnly: true}, seen: "xy", current: "b", want: "is behind"},
		"newest is read-only, start":    {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", readOnly: true}, want: "is behind"},
		"newest is read-only, reader":   {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", readOnly: true}, replicas: true, want: "b"},
		"newest is gone":                {a: fakeHost{log: "x"}, b: fakeHost{err: errRefused}, seen: "xy", current: "b", want: "waiting for b"},
		"newest is full, start":         {a: fakeHost{log: "x"}, b: fakeHost{err: errBusy}, want: "cannot tell"},
		"newest refuses the login":      {a: fakeHost{log: "x"}, b: fakeHost{err: errLogin}, seen: "xy", current: "b", want: "access denied"},
		"one address answers":           {a: fakeHost{log: "x"}, b: fakeHost{err: errors.Join(errRefused, errLogin)}, seen: "xy", current: "b", want: "cannot tell"},
		"broken host at the start":      {a: fakeHost{log: "x"}, b: fakeHost{err: errLogin}, want: "a"},
		"broken host, nothing lost":     {a: fakeHost{log: "x"}, b: fakeHost{err: errLogin}, seen: "x", current: "b", want: "a"},
		"broken host, new epoch":        {a: fakeHost{log: "z", epoch: 1}, b: fakeHost{err: errLogin}, seen: "x", current: "a", want: "a"},
		"replica has an unseen batch":   {a: fakeHost{log: "xy", readOnly: true}, b: fakeHost{log: "x"}, seen: "x", current: "a", want: "b"},
		"replica has diverged":          {a: fakeHost{log: "xyy", readOnly: true}, b: fakeHost{log: "xz"}, want: "but each has writes that the other lacks"},
		"replica has compacted":         {a: fakeHost{log: "--y", readOnly: true}, b: fakeHost{log: "xz"}, want: "but each may have writes that the other lacks"},
		"diverged from a seen replica":  {a: fakeHost{log: "xy", readOnly: true}, b: fakeHost{log: "xzz"}, seen: "xy", current: "a", want: "but each has writes that the other lacks"},
		"diverged replica, failover":    {a: fakeHost{log: "xyy", readOnly: true}, b: fakeHost{log: "xz", guard: 1}, want: "b"},
		"diverged replica is shorter":   {a: fakeHost{log: "xy", readOnly: true}, b: fakeHost{log: "xzz"}, want: "b"},
		"diverged replica, running":     {a: fakeHost{log: "xyy", readOnly: true}, b: fakeHost{log: "xz"}, seen: "xz", current: "b", want: "b"},
		"marked by a failover":          {a: fakeHost{log: "x"}, b: fakeHost{log: "x", guard: 1}, want: "b"},
		"unacknowledged batch":          {a: fakeHost{log: "xy"}, b: fakeHost{log: "x", guard: 1}, seen: "x", current: "b", want: "b"},
		"diverged from what was seen":   {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz"}, seen: "xz", want: "b"},
		"diverged by a failover":        {a: fakeHost{log: "xy"}, b: fakeHost{log: "xz", guard: 1}, want: "b"},
		"diverged at the start":         {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz"}, want: "has diverged"},
		"other has compacted":           {a: fakeHost{log: "---z"}, b: fakeHost{log: "xy"}, seen: "xy", current: "b", want: "has compacted"},
		"other has compacted, marked":   {a: fakeHost{log: "---z", guard: 1}, b: fakeHost{log: "xy"}, seen: "xy", current: "b", want: "has compacted"},
		"compacted, old primary gone":   {a: fakeHost{log: "---z"}, b: fakeHost{err: errRefused}, seen: "xy", current: "b", want: "a"},
		"compacted on all nodes":        {a: fakeHost{log: "--z", peers: 2}, b: fakeHost{log: "--z", peers: 2}, seen: "xy", current: "b", want: "a"},
		"abandoned restore":             {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 1}, seen: "xyy", current: "a", want: "a"},
		"abandoned restore, start":      {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 1}, want: "has diverged"},
		"restore, old host returns":     {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 2}, want: "b"},
		"stray jump":                    {a: fakeHost{log: "xz", epoch: 1, guard: 2}, b: fakeHost{log: "xyy", guard: 2}, seen: "xyy", current: "b", want: "b"},
		"stray jump, compacted":         {a: fakeHost{log: "---z", epoch: 1, guard: 2}, b: fakeHost{log: "xy", guard: 1}, seen: "xy", current: "b", want: "b"},
		"stray jump, start":             {a: fakeHost{log: "xz", epoch: 1, guard: 2}, b: fakeHost{log: "xyy", guard: 2}, want: "has diverged"},
		"stray jump after a fallback":   {a: fakeHost{log: "xz", epoch: 1, guard: 3}, b: fakeHost{log: "xyy", guard: 1}, want: "has diverged"},
		"stray jump, primary restarts":  {a: fakeHost{log: "xz", epoch: 1, guard: 2}, b: fakeHost{err: errRefused}, seen: "xyy", current: "b", want: "waiting for b"},
		"stray jump, login refused":     {a: fakeHost{log: "xz", epoch: 1, guard: 2}, b: fakeHost{err: errLogin}, seen: "xyy", current: "b", want: "cannot tell"},
		"stray host stopped":            {a: fakeHost{err: errRefused}, b: fakeHost{log: "xyy", guard: 2}, want: "b"},
		"jump by failover, start":       {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 2}, want: "b"},
		"jump by failover, reopen":      {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 2}, seen: "xyy", current: "b", want: "b"},
		"jump by failover, left behind": {a: fakeHost{log: "xyy"}, b: fakeHost{log: "xz", epoch: 1, guard: 2}, seen: "xyy", current: "a", want: "has diverged"},
		"jump not yet replicated":       {a: fakeHost{log: "x"}, b: fakeHost{log: "xz", epoch: 1, guard: 1}, seen: "x", current: "a", want: "b"},
		"first is silent":               {a: fakeHost{delay: silent}, b: fakeHost{log: "x"}, want: "b"},
		"no primary":                    {a: fakeHost{err: errRefused}, b: fakeHost{log: "x", readOnly: true}, want: "b: read-only"},
		"cluster under load":            {a: fakeHost{log: "x", next: "xyz", peers: 2}, b: fakeHost{log: "xy", peers: 2}, want: "a"},
		"cluster returns to first node": {a: fakeHost{log: "x", peers: 2}, b: fakeHost{log: "x", peers: 2}, seen: "x", current: "b", want: "a"},
		"writable replica, start":       {a: fakeHost{log: "x", follows: true}, b: fakeHost{log: "x"}, want: "b"},
		"writable replica, source down": {a: fakeHost{log: "x", follows: true}, b: fakeHost{err: errRefused}, seen: "x", current: "b", want: "to promote it"},
		"needed query fails":            {a: fakeHost{log: "x"}, b: fakeHost{log: "xy", later: errLogin}, want: "access denied"},
		"needless query would fail":     {a: fakeHost{log: "xy"}, b: fakeHost{log: "x", later: errLogin}, seen: "xy", current: "a", want: "a"},
		"lookup of seen batch fails":    {a: fakeHost{log: "x"}, b: fakeHost{log: "xyz", later: errLogin}, seen: "xy", current: "b", want: "cannot tell"},
		"donor":                         {a: fakeHost{log: "x", peers: -1}, b: fakeHost{log: "x", peers: 2}, seen: "x", current: "a", want: "b"},
		"node alone":                    {a: fakeHost{log: "x", peers: 1}, b: fakeHost{log: "x", peers: 2}, want: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hosts := fakeHosts{"a": &tt.a, "b": &tt.b}
				s := hosts.selector(tt.seen, tt.current)
				s.Replicas = tt.replicas
				if got := hosts.pick(t.Context(), s); got != tt.want && (len(tt.want) == 1 || !strings.Contains(got, tt.want)) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// TestSilentHost: calls that are shorter than a host's timeout get past a silent host together.
func TestSilentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := fakeHosts{"a": {delay: time.Hour}, "b": {log: "x"}}
		s := hosts.selector("", "a")
		for _, want := range []string{context.DeadlineExceeded.Error(), context.DeadlineExceeded.Error(), "b", "b"} {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout*2/5)
			got := hosts.pick(ctx, s)
			cancel()
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

// TestRestartOfNewPrimary: the log does not return to the old primary as soon as the new one
// is unreachable, but does so if that lasts.
func TestRestartOfNewPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := fakeHosts{"a": {log: "x", err: errRefused}, "b": {log: "xy"}}
		s := hosts.selector("xy", "a")
		for range 2 {
			hosts["b"].err = nil
			if got := hosts.pick(t.Context(), s); got != "b" {
				t.Fatalf("got %q, want the new primary", got)
			}
			time.Sleep(time.Hour)
			hosts["a"].err, hosts["b"].err = nil, errRefused
			if got := hosts.pick(t.Context(), s); !strings.Contains(got, "waiting for b") {
				t.Fatalf("got %q during the restart", got)
			}
		}
		time.Sleep(failbackDelay)
		if got := hosts.pick(t.Context(), s); got != "a" {
			t.Errorf("got %q, want the only host that is left", got)
		}
	})
}

// TestGivingUpWrites: only an unbroken absence of failbackDelay gives up a host's writes.
func TestGivingUpWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := fakeHosts{"a": {log: "x"}, "b": {log: "xy"}}
		s := hosts.selector("xy", "b")
		for i, step := range []struct {
			after time.Duration
			err   error
			want  string
		}{
			{0, errRefused, "waiting for b"},
			{time.Hour, errRefused, "waiting for b"}, // another outage
			{failbackDelay, errLogin, "stop the host"},
			{failbackDelay, errLogin, "stop the host"},
			{0, nil, "b"},
			{0, errLogin, "stop the host"},
			{0, errRefused, "waiting for b"},
			{failbackDelay - time.Second, errRefused, "waiting for b"},
			{time.Second, errRefused, "a"},
		} {
			time.Sleep(step.after)
			hosts["b"].err = step.err
			if got := hosts.pick(t.Context(), s); got != step.want && (len(step.want) == 1 || !strings.Contains(got, step.want)) {
				t.Fatalf("step %d: got %q, want %q", i, got, step.want)
			}
		}
	})
}

func TestHostInUse(t *testing.T) {
	const refused = "it is unclear which one instances are using (b has more recent reports from them, but may have inherited those)"
	for name, tt := range map[string]struct {
		a, b          fakeHost
		onA           int // b has one more
		seen, current string
		replicas      bool
		want          string
	}{
		"equal data":               {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, want: refused},
		"report of a dead one":     {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, onA: 1, want: refused},
		"old primary is ahead":     {a: fakeHost{log: "xy"}, b: fakeHost{log: "x"}, want: refused},
		"running, old is ahead":    {a: fakeHost{log: "xy"}, b: fakeHost{log: "x"}, seen: "x", current: "b", want: refused},
		"running on the other":     {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, seen: "x", current: "a", want: "a"},
		"host in use is ahead":     {a: fakeHost{log: "x"}, b: fakeHost{log: "xy"}, want: "b"},
		"instances have moved on":  {a: fakeHost{log: "x", guard: 1}, b: fakeHost{log: "x"}, want: "a"},
		"nodes of one cluster":     {a: fakeHost{log: "x", peers: 2}, b: fakeHost{log: "x", peers: 2}, want: "a"},
		"command that only reads":  {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, replicas: true, want: "a"},
		"old primary was shut off": {a: fakeHost{err: errRefused}, b: fakeHost{log: "x"}, want: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hosts := fakeHosts{"a": &tt.a, "b": &tt.b}
				s := hosts.selector(tt.seen, tt.current)
				tt.a.instances, tt.b.instances, s.Replicas = tt.onA, tt.onA+1, tt.replicas
				if got := hosts.pick(t.Context(), s); got != tt.want && (len(tt.want) == 1 || !strings.Contains(got, tt.want)) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// TestSuccessor: reopening the log neither skips nor restarts the wait for its host.
func TestSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := fakeHosts{"a": {log: "x"}, "b": {err: errRefused}}
		s := hosts.selector("xy", "b")
		for i, waits := range []bool{true, true, false} {
			if got := hosts.pick(t.Context(), s); (got != "a") != waits {
				t.Fatalf("log %d: got %q", i, got)
			}
			time.Sleep(failbackDelay / 2)
			next := hosts.selector("xy", "")
			next.Inherit(s)
			s = next
		}
	})
}
