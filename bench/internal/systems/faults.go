package systems

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// Sick is the process that a fault affects. The last process is always healthy.
const Sick = 0

// Fault is a way in which one node half works. Faults need root, ip, tc, nft and strace.
type Fault struct {
	Name, Doc string
	Systems   []string      // the names of the systems on which it is played
	Large     bool          // the sick node should write large objects
	Steps     time.Duration // how long it takes until the fault is steady
	Lasts     time.Duration // if it ends by itself

	follower bool          // the last node leads instead of the sick one, and the second node restarts
	witness  bool          // takes the place of the third node
	slowDisk bool          // see System.slowDisk
	distance time.Duration // to the database
	servers  int           // on the database; 0 means three
	inject   injector
}

// injector may return at once, or when ctx ends.
type injector func(ctx context.Context, s *Server) error

// In the rolling restart, a node is down for longer than the renew deadline of Kubernetes' controllers.
const beforeRestart, downtime = 20 * time.Second, 15 * time.Second

var raft = []string{"etcd-cluster", "keelson-cluster"}

// SlowLeader returns the fault in which each sync of the leader takes some seconds.
func SlowLeader(seconds int) Fault {
	return Fault{
		Name: "slow-disk", Doc: fmt.Sprintf("the leader's sync takes %d s", seconds),
		Systems: raft, inject: slowDisk(time.Duration(seconds) * time.Second),
	}
}

// Faults returns all faults.
func Faults() []Fault {
	const thinServer = "one of three servers has 256 kbit/s"
	return []Fault{
		{
			Name: "follower", Doc: "a follower's sync takes 100 ms, and the followers restart in turn",
			Systems: raft, inject: restartFollowers, follower: true, Steps: beforeRestart + downtime,
		},
		{Name: "mtu", Doc: "the leader's link drops large packets", Systems: raft, inject: drop("meta length > 1450", "saddr", "daddr")},
		{Name: "log", Doc: "nobody reads the leader's log", Systems: raft, inject: blockLog},
		SlowLeader(3),
		{Name: "hung-disk", Doc: "the leader's sync hangs", Systems: raft, inject: slowDisk(30 * time.Minute)},
		{Name: "thin-link", Doc: "the leader has 256 kbit/s", Systems: raft, inject: thinLink, Large: true},
		{Name: "cpu", Doc: "the leader gets 5% of a CPU", Systems: raft, inject: starve},
		{Name: "paused", Doc: "the leader is paused", Systems: raft, inject: pause},
		{Name: "one-way", Doc: "the leader receives no packets", Systems: raft, inject: drop("", "daddr")},
		{Name: "loss15", Doc: "the leader loses 15% of its packets", Systems: raft, inject: lose(15)},
		{Name: "loss30", Doc: "the leader loses 30% of its packets", Systems: raft, inject: lose(30)},
		{
			Name: "witness", Doc: "the leader of two nodes takes 3 s to sync",
			Systems: []string{"keelson-cluster"}, inject: slowDisk(3 * time.Second), witness: true,
		},
		{Name: "postgres", Doc: thinServer, Systems: []string{"kine-pg", "keelson-pg"}, inject: thinLink, Large: true},
		{Name: "mariadb", Doc: thinServer, Systems: []string{"kine-my", "keelson-my"}, inject: thinLink, Large: true},
	}
}

// FindFault returns the fault with a name.
func FindFault(name string) (Fault, error) {
	all := Faults()
	if i := slices.IndexFunc(all, func(f Fault) bool { return f.Name == name }); i >= 0 {
		return all[i], nil
	}
	return Fault{}, fmt.Errorf("unknown fault %q", name)
}

// Start starts a healthy system on which the fault can be played.
func (f Fault) Start(ctx context.Context, system System, program, dir string) (*Server, error) {
	system.isolated, system.slowDisk = true, f.slowDisk
	if system.Nodes == 0 {
		return system.Sharing(cmp.Or(f.servers, clusterNodes), f.distance).Start(ctx, program, dir, false)
	}
	if f.witness {
		share := filepath.Join(dir, "witness")
		if err := os.MkdirAll(share, 0o700); err != nil {
			return nil, err
		}
		system = system.With("--witness", share)
		system.Nodes = 2
	}
	s, err := system.Start(ctx, program, dir, false)
	if err != nil {
		return nil, err
	}
	if err := f.PlaceLeader(ctx, s); err != nil {
		s.Kill()
		return nil, err
	}
	return s, nil
}

// PlaceLeader moves the leadership of a cluster to the node that the fault needs.
func (f Fault) PlaceLeader(ctx context.Context, s *Server) error {
	if f.follower {
		return s.placeLeader(ctx, s.Nodes-1)
	}
	return s.placeLeader(ctx, Sick)
}

func (s *Server) placeLeader(ctx context.Context, leader int) (err error) {
	for attempt := range 100 {
		if err = s.moveLeader(ctx, attempt%s.Nodes, leader); err == nil {
			break
		}
		Sleep(ctx, 100*time.Millisecond)
	}
	return err
}

func (s *Server) moveLeader(ctx context.Context, from, to int) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := s.NodeClient(from)
	if err != nil {
		return err
	}
	defer c.Close()
	status, err := c.Status(ctx, s.processes[to].endpoint)
	if err == nil && status.Leader != status.Header.MemberId {
		_, err = c.MoveLeader(ctx, status.Header.MemberId)
	}
	return err
}

// Spares reports whether process i stays healthy.
func (f Fault) Spares(i int) bool {
	restarts := f.follower && i == 1
	return i != Sick && !restarts
}

// Play injects the fault, and returns after its steps and the window. The fault may last until the server ends.
func (f Fault) Play(ctx context.Context, s *Server, window time.Duration) error {
	playing, cancel := context.WithTimeout(ctx, f.Steps+window)
	defer cancel()
	if err := f.inject(playing, s); err != nil {
		return err
	}
	select {
	case <-playing.Done():
		return ctx.Err()
	case <-s.Done():
		return errors.New("a server has exited:\n" + s.LogTail())
	}
}

// Sleep returns early if ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func slowDisk(delay time.Duration) injector {
	return func(ctx context.Context, s *Server) error { return delaySyncs(ctx, delay, s.processes[Sick]) }
}

// restartFollowers first restarts the healthy follower, so that the majority depends on the slow one.
func restartFollowers(ctx context.Context, s *Server) error {
	restart := func(i int, down time.Duration) error {
		if err := s.endNode(i, syscall.SIGTERM); err != nil {
			return err
		}
		Sleep(ctx, down)
		return s.StartNode(ctx, i)
	}
	slow := slowDisk(100 * time.Millisecond)
	first, restarted := context.WithCancel(ctx)
	var both errgroup.Group
	both.Go(func() error { return slow(first, s) })
	both.Go(func() error {
		defer restarted()
		Sleep(ctx, beforeRestart)
		return restart(1, downtime)
	})
	if err := both.Wait(); err != nil {
		return err
	}
	if err := restart(Sick, 0); err != nil {
		return err
	}
	return slow(ctx, s)
}

// blockLog also slows the disk down for a moment, so that the node has something to log.
func blockLog(ctx context.Context, s *Server) error {
	if err := s.processes[Sick].log.block(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return delaySyncs(ctx, 500*time.Millisecond, s.processes[Sick])
}

// drop discards the packets that have the sick node's address in one of the fields, and match nft's condition.
func drop(condition string, fields ...string) injector {
	return func(_ context.Context, s *Server) error {
		var rules string
		for _, field := range fields {
			rules += fmt.Sprintf("add rule ip router through ip %s %s %s drop;", field, isolatedAddress(Sick), condition)
		}
		return s.router.configure("nft '%s'", rules)
	}
}

func lose(percent int) injector {
	return drop(fmt.Sprint("numgen random mod 100 < ", percent), "saddr", "daddr")
}

func thinLink(_ context.Context, s *Server) error {
	const limit = "tc qdisc add dev %s root tbf rate 256kbit burst 4k latency 200ms"
	if err := s.router.configure(limit, fmt.Sprint("to", Sick)); err != nil {
		return err
	}
	return s.places[Sick].network.configure(limit, "eth0")
}

func starve(_ context.Context, s *Server) error {
	group, err := newGroup("cpu", "cfs_quota_us", 5000) // of each 100 ms
	if err != nil {
		return err
	}
	s.closers = append(s.closers, func() { _ = os.Remove(group) })
	return os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(s.processes[Sick].cmd.Process.Pid)), 0)
}

func pause(_ context.Context, s *Server) error {
	return s.processes[Sick].cmd.Process.Signal(syscall.SIGSTOP)
}
