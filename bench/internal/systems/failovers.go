package systems

import (
	"context"
	"syscall"
	"time"
)

// How long the leader is away in a failover, and how long its disk stalls.
const outage, stall = 4 * time.Second, 3 * time.Second

// Failovers returns the faults that cost the leader its role, and then pass. They are played with [Fault.FailOver].
func Failovers() []Fault {
	return []Fault{
		{Name: "crash", Doc: "the leader is killed", Systems: raft, inject: restartLeader(syscall.SIGKILL)},
		{Name: "power-loss", Doc: "the leader loses power", Systems: raft, inject: cutPower},
		{Name: "freeze", Doc: "the leader freezes for 4 s", Systems: raft, inject: freeze},
		{Name: "stall", Doc: "the leader's disk stalls for 3 s", Systems: raft, inject: stallDisk},
		{Name: "restart", Doc: "the leader is restarted", Systems: raft, inject: restartLeader(syscall.SIGTERM)},
		{Name: "move-leader", Doc: "the leadership is moved", Systems: raft, inject: handOver},
	}
}

// FailOver plays one of [Failovers] on the sick node, which must lead: see [Fault.PlaceLeader]. It returns when
// that node answers again, and reports whether there was an election.
func (f Fault) FailOver(ctx context.Context, s *Server) (elected bool, _ error) {
	before, err := s.term(ctx)
	if err != nil {
		return false, err
	}
	if err := f.inject(ctx, s); err != nil {
		return false, err
	}
	if err := s.processes[Sick].waitReady(ctx); err != nil {
		return false, err
	}
	after, err := s.term(ctx)
	return after > before, err
}

// term returns the Raft term of the last node, which stays healthy.
func (s *Server) term(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := s.NodeClient(s.Nodes - 1)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	status, err := c.Status(ctx, c.Endpoints()[0])
	if err != nil {
		return 0, err
	}
	return status.RaftTerm, nil
}

func restartLeader(signal syscall.Signal) injector {
	return func(ctx context.Context, s *Server) error {
		if err := s.endNode(Sick, signal); err != nil {
			return err
		}
		Sleep(ctx, outage)
		return s.StartNode(ctx, Sick)
	}
}

// cutPower drops the node's packets before it kills the process, so that no peer sees a connection close.
func cutPower(ctx context.Context, s *Server) error {
	if err := drop("", "saddr", "daddr")(ctx, s); err != nil {
		return err
	}
	if err := s.KillNode(Sick); err != nil {
		return err
	}
	Sleep(ctx, outage)
	if err := s.router.configure("nft flush chain ip router through"); err != nil {
		return err
	}
	return s.StartNode(ctx, Sick)
}

func freeze(ctx context.Context, s *Server) error {
	if err := pause(ctx, s); err != nil {
		return err
	}
	Sleep(ctx, outage)
	return s.processes[Sick].cmd.Process.Signal(syscall.SIGCONT)
}

func stallDisk(ctx context.Context, s *Server) error {
	ctx, cancel := context.WithTimeout(ctx, stall)
	defer cancel()
	return delaySyncs(ctx, time.Minute, s.processes[Sick])
}

func handOver(ctx context.Context, s *Server) error { return s.placeLeader(ctx, Sick+1) }
