package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
)

// setup is a server and its way to back up.
type setup struct {
	name       string
	system     systems.System
	program    string
	litestream string // its program, for kine
}

// server is a running setup.
type server struct {
	*systems.Server
	env        *workload.Env
	replicator *exec.Cmd // Litestream, or nil
}

// start starts the server in dir. Unless to is empty, it also waits for a backup at that
// directory or s3:// URL.
func (s setup) start(ctx context.Context, dir, to string) (_ *server, err error) {
	system, srv := s.system, new(server)
	if to != "" && s.litestream == "" {
		system = system.With("--continuous-backup=" + to)
	}
	if srv.Server, err = system.Start(ctx, s.program, dir, false); err != nil {
		return nil, err
	}
	srv.env = &workload.Env{Dial: srv.Client, Bulk: system.Bulk, Loaders: system.Loaders}
	switch {
	case to == "":
	case s.litestream == "":
		err = await(ctx, "keelson's first full copy", func() bool {
			metrics, _ := srv.HTTP(ctx, 0, http.MethodGet, "/metrics") // tried again
			return bytes.Contains(metrics, []byte("\nkeelson_continuous_backup_restorable 1\n"))
		})
	default:
		log := filepath.Join(dir, "log")
		if srv.replicator, err = background(log, exec.Command(s.litestream, "replicate", kineFile(dir), replicaURL(to))); err == nil {
			err = await(ctx, "Litestream's first full copy", func() bool {
				listed, err := exec.CommandContext(ctx, s.litestream, "ltx", replicaURL(to)).Output()
				return err == nil && bytes.Count(listed, []byte("\n")) > 1
			})
		}
	}
	if err != nil {
		srv.kill()
		return nil, fmt.Errorf("%w\n%s", err, srv.LogTail())
	}
	return srv, nil
}

func kineFile(dir string) string { return filepath.Join(dir, "data", "db", "state.db") }

// replicaURL is a backup's location as Litestream takes it.
func replicaURL(location string) string {
	if strings.HasPrefix(location, "s3://") {
		return location + "?region=us-east-1&endpoint=" + os.Getenv(endpointVariable)
	}
	return "file://" + location
}

// restore restores a backup to dir, which must have no data. It returns the peak memory in bytes.
func (s setup) restore(ctx context.Context, dir, from string) (int64, error) {
	cmd := exec.CommandContext(ctx, s.program, "snapshot", "restore", from, "--data-dir="+filepath.Join(dir, "data"))
	if s.litestream != "" {
		cmd = exec.CommandContext(ctx, s.litestream, "restore", "-o", kineFile(dir), replicaURL(from))
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	// The resource usage of an ended child includes the memory that this process had at the fork.
	var peak int64
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for {
		if u, err := systems.ReadUsage(cmd.Process.Pid); err == nil {
			peak = max(peak, u.PeakRSS)
		}
		select {
		case err := <-done:
			if err != nil {
				return 0, fmt.Errorf("%s: %w\n%s", cmd, err, &out)
			}
			return peak, nil
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// cpu returns the CPU time of the server and of Litestream.
func (s *server) cpu() (time.Duration, error) {
	own, err := s.Usage()
	if err != nil || s.replicator == nil {
		return own.CPU, err
	}
	beside, err := systems.ReadUsage(s.replicator.Process.Pid)
	return own.CPU + beside.CPU, err
}

// kill ends all processes as kill -9 does. It may be repeated.
func (s *server) kill() {
	if s.replicator != nil {
		end(s.replicator)
	}
	s.Kill()
	s.env.Close()
}

// open loads keys for a workload, and connects it.
func (s *server) open(ctx context.Context, name string, keys int) (workload.Runner, error) {
	specs, err := workload.Find([]string{name})
	if err != nil {
		return nil, err
	}
	specs[0].Data.Keys = keys
	if err := workload.Load(ctx, s.env, specs[0].Data); err != nil {
		return nil, err
	}
	return specs[0].Open(ctx, s.env)
}

// background starts a process that appends to a log, and does not outlive this one.
func background(log string, cmd *exec.Cmd) (*exec.Cmd, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = file, file, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(cmd.Start(), file.Close()); err != nil {
		return nil, err
	}
	return cmd, nil
}

func end(cmd *exec.Cmd) { _, _ = cmd.Process.Kill(), cmd.Wait() } // they fail only if it has ended

// await polls for up to five minutes.
func await(ctx context.Context, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for !done() {
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
	return nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
