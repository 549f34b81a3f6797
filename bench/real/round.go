package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/bench/internal/report"
	"github.com/keelson-io/keelson/bench/internal/systems"
)

// figure names a row of the table.
type figure struct{ phase, unit string }

// round is one life of a system, from an empty directory.
type round struct {
	settings
	*systems.Server
	load
	note func(figure, float64)
}

func (s settings) play(ctx context.Context, c column, o *objects, note func(figure, float64)) (err error) {
	dir := s.dataDir(c.system.Name)
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	r := &round{settings: s, note: note, load: load{objects: o, revisions: make([]int64, o.count), previous: make([]int64, o.count)}}
	if r.Server, err = c.system.Start(ctx, c.program, dir, s.profiles != ""); err != nil {
		return err
	}
	err = r.phases(ctx)
	if r.Stop(); err != nil {
		return fmt.Errorf("%w\n%s", err, r.LogTail())
	}
	if r.Server, err = c.system.Start(ctx, c.program, dir, false); err != nil {
		return err
	}
	r.Stop()
	note(figure{"start", "s"}, r.Ready.Seconds())
	return nil
}

func (r *round) phases(ctx context.Context) error {
	if r.Nodes > 0 {
		if err := new(systems.Fault).PlaceLeader(ctx, r.Server); err != nil {
			return err
		}
	}
	for i := range 3 {
		c, err := r.NodeClient(i % r.Processes())
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		r.clients = append(r.clients, c)
	}
	for _, phase := range []struct {
		name string
		play func() ([]time.Duration, error)
	}{
		{"create", func() ([]time.Duration, error) { return r.writeFirst(ctx, r.count) }},
		{steady, func() ([]time.Duration, error) { return r.update(ctx, 300, r.length) }},
		{"busy updates", func() ([]time.Duration, error) { return r.update(ctx, 0, r.length) }},
		{list, func() ([]time.Duration, error) { return r.list(ctx) }},
	} {
		if err := r.measure(ctx, phase.name, phase.play); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	if r.Nodes > 0 {
		return r.catchUp(ctx)
	}
	return nil
}

const (
	steady = "300 updates/s"
	list   = "list"
)

// measure notes the figures of a phase. Its cost includes a last compaction, and all work until the server is idle.
func (r *round) measure(ctx context.Context, phase string, play func() ([]time.Duration, error)) error {
	before, err := r.Usage()
	if err != nil {
		return err
	}
	profiled, peak, start := r.profile(ctx, phase), r.WatchMemory(), time.Now()
	took, err := play()
	elapsed, operations := time.Since(start), float64(len(took))
	if phase == list {
		operations = float64(r.count)
	} else if err == nil {
		err = r.compact(ctx, slices.Max(r.revisions))
	}
	after, idleErr := r.awaitIdle(ctx)
	memory := peak()
	if err := errors.Join(err, idleErr, profiled()); err != nil {
		return err
	}
	slices.Sort(took)
	r.note(figure{phase, "CPU, µs each"}, float64((after.CPU-before.CPU).Microseconds())/operations)
	if phase != list {
		r.note(figure{phase, "written, KiB each"}, float64(after.Written-before.Written)/1024/operations)
	}
	if phase != steady {
		r.note(figure{phase, "objects/s"}, operations/elapsed.Seconds())
	}
	r.note(figure{phase, "p99, ms"}, report.Percentile(took, 99).Seconds()*1000)
	r.note(figure{phase, "anonymous MiB"}, float64(memory.Anonymous>>20))
	return nil
}

// awaitIdle returns the usage after a second in which the server took less than a tenth of a core.
func (r *round) awaitIdle(ctx context.Context) (systems.Usage, error) {
	before, err := r.Usage()
	for start := time.Now(); err == nil; {
		systems.Sleep(ctx, time.Second)
		var now systems.Usage
		if now, err = r.Usage(); err == nil && now.CPU-before.CPU < 100*time.Millisecond {
			return now, ctx.Err()
		}
		if before = now; time.Since(start) > 5*time.Minute {
			err = errors.New("the server does not become idle")
		}
	}
	return before, err
}

// profile writes CPU profiles of the first process until stop is called, if that is wanted. pprof adds them up.
func (r *round) profile(ctx context.Context, phase string) (stop func() error) {
	var stopped atomic.Bool
	var group errgroup.Group
	group.Go(func() error {
		for i := 0; r.profiles != "" && r.Pprof && !stopped.Load(); i++ {
			data, err := r.HTTP(ctx, 0, http.MethodGet, "/debug/pprof/profile?seconds=2")
			file := filepath.Join(r.profiles, fmt.Sprintf("%s-%s-%d.pprof", r.Name, strings.Fields(phase)[0], i))
			if err := errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
				return err
			}
		}
		return nil
	})
	return func() error {
		stopped.Store(true)
		return group.Wait()
	}
}

// catchUp times the start of a follower that has missed an update of every fifth object.
func (r *round) catchUp(ctx context.Context) error {
	status, err := r.clients[2].Status(ctx, r.clients[2].Endpoints()[0])
	if err != nil {
		return err
	}
	follower := 2
	if status.Leader == status.Header.MemberId {
		follower = 1
	}
	if err := r.KillNode(follower); err != nil {
		return err
	}
	r.clients = slices.Delete(r.clients, follower, follower+1)
	if _, err := r.writeFirst(ctx, r.count/5); err != nil {
		return err
	}
	start := time.Now()
	if err := r.StartNode(ctx, follower); err != nil {
		return err
	}
	r.note(figure{"a node catches up", "s"}, time.Since(start).Seconds())
	return nil
}
