package simulation

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/iolock"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
)

// world is one site, and all that the simulation knows about it.
//
// Incidents and clients are goroutines that hold mu, except while they wait. So they interleave only where time passes.
type world struct {
	mu      iolock.Mutex
	pids    atomic.Int64
	began   time.Time
	dir     string
	net     *network
	bucket  *bucket
	clients *clients
	stopped chan struct{} // closed and replaced when a service stops

	site      site   // as it should be now
	packaged  string // the package's keelson.yaml
	token     string
	machines  []*machine
	addresses int
	witnesses int  // how often the witness has moved
	retention int  // how many snapshots the operator wants to keep
	played    plan // the incidents that have begun

	round
	backups backupFacts
	lineage lineageFacts
	purged  []leakedSecret
}

// round is what has happened since the site was last healthy.
type round struct {
	tolerates     int    // how many machines may fail, according to keelson status
	destroyed     int    // machines or disks
	rewound       bool   // the operator has put older data in place, so even writes that were backed up can be missing
	split         bool   // a second cluster may have served, which really lacks writes, and reports that through the shared backups
	needsOperator bool   // an incident may not heal by itself
	awaitsResize  bool   // the site has grown, and its nodes get the new size once all have joined
	mistaken      bool   // the operator has removed a wanted machine
	overlapped    bool   // incidents have begun while others were in progress
	told          string // how the operator has learned that writes may be lost
	doubt         string // a fault, unless data was lost
	doubtRule     rule

	// restored are the writes in a file that the operator has restored. Later rounds can lose the file with its machine.
	restored map[string]write
}

func newWorld(dir, packaged string, s site) *world {
	w := &world{began: time.Now(), dir: dir, net: newNetwork(s.delay), site: s, packaged: packaged, token: jointoken.New(), retention: 3}
	w.stopped = make(chan struct{})
	w.mu.Lock()
	w.bucket = newBucket(w)
	w.startMonitor()
	w.clients = newClients(w)
	return w
}

// newAddress returns one from the range that is reserved for documentation.
func (w *world) newAddress() netip.Addr {
	w.addresses++
	return netip.AddrFrom4([4]byte{192, 0, 2, byte(w.addresses)})
}

// with returns the machines that have one of these roles.
func (w *world) with(roles ...role) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !slices.Contains(roles, m.role) })
}

// note prints a step. The machines' directories read as /.
func (w *world) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	for _, m := range w.machines {
		text = strings.ReplaceAll(text, m.root+"/", "/")
	}
	fmt.Fprintf(os.Stdout, "%s  %s\n", time.Now().Format("01-02 15:04:05"), strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n\t\t    "))
}

// locked is for goroutines that do not hold the lock.
func (w *world) locked(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

// unlocked is for calls that wait.
func (w *world) unlocked(fn func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	fn()
}

// background runs fn whenever the caller waits. The result is closed when fn has returned.
func (w *world) background(fn func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.locked(fn)
	}()
	return done
}

func (w *world) await(all ...<-chan struct{}) {
	w.unlocked(func() {
		for _, done := range all {
			<-done
		}
	})
}

func (w *world) sleep(d time.Duration) { w.unlocked(func() { time.Sleep(d) }) }

// within tries each second, and reports whether try has succeeded in time.
func (w *world) within(limit time.Duration, try func() bool) bool {
	for began := time.Now(); !try(); w.sleep(time.Second) {
		if time.Since(began) > limit {
			return false
		}
	}
	return true
}
