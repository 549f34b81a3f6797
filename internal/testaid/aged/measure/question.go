package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type result struct {
	took      time.Duration
	cpu       time.Duration // of the command and the server
	serverCPU time.Duration
	kib       int64 // the peak resident memory of the command
	serverKiB int64 // how much that of the server has grown

	roundTrips, connections int64 // including the server's background work
}

// usage returns the CPU time and the peak resident memory of a running process.
func usage(p *os.Process) (cpu time.Duration, kib int64) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid)) // if it has exited, its exit code is reported
	_, rest, _ := strings.Cut(string(stat), ") ")
	if fields := strings.Fields(rest); len(fields) > 12 {
		var user, system int64
		_, _ = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
		cpu = time.Duration(user+system) * 10 * time.Millisecond
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(peak, &kib)
	return cpu, kib
}

// interrupt stops a process, unless it has exited, and waits for it.
func interrupt(cmd *exec.Cmd) {
	_ = cmd.Process.Signal(os.Interrupt)
	_ = cmd.Wait()
}

// serve calls fn while a server runs.
func (b bench) serve(ctx context.Context, fn func(*os.Process, *clientv3.Client) error) error {
	server := exec.CommandContext(ctx, b.program, "--data-dir="+b.dir+"/data", "--listen-client-urls="+b.endpoint())
	server.Args = append(server.Args, "--history-retention="+retention.String())
	if b.datastore != "" {
		server.Args = append(server.Args, "--datastore="+b.datastore)
	}
	if err := server.Start(); err != nil {
		return err
	}
	defer interrupt(server)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{b.endpoint()}})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err := client.Get(starting, "ready"); err != nil {
		return err
	}
	return fn(server.Process, client)
}

// meter returns a function that sets what has been used since, apart from the command's own share.
func (b bench) meter(server *os.Process) (stop func(*result)) {
	if b.link != nil {
		b.link.RoundTrips.Store(0)
		b.link.Connections.Store(0)
	}
	began := time.Now()
	cpu, kib := usage(server)
	return func(r *result) {
		cpuNow, kibNow := usage(server)
		r.took, r.serverCPU, r.serverKiB = time.Since(began), cpuNow-cpu, kibNow-kib
		r.cpu += r.serverCPU
		if b.link != nil {
			r.roundTrips, r.connections = b.link.RoundTrips.Load(), b.link.Connections.Load()
		}
	}
}

func (b bench) measure(ctx context.Context, args []string) (r result, err error) {
	err = b.serve(ctx, func(server *os.Process, _ *clientv3.Client) (err error) {
		if args[0] == "web" {
			r, err = b.measureWeb(ctx, server, args[1:])
			return err
		}
		cmd := exec.CommandContext(ctx, b.program, append(args, "--from="+b.endpoint())...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		stop := b.meter(server)
		err = cmd.Run()
		planned := strings.Contains(stderr.String(), "has no current context") // undo has printed its plan
		differs := args[0] == "diff" && cmd.ProcessState.ExitCode() == 1
		if err != nil && !planned && !differs {
			return fmt.Errorf("%w: %s", err, &stderr)
		}
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		r.kib = reflect.ValueOf(cmd.ProcessState.SysUsage()).Elem().FieldByName("Maxrss").Int() // its type differs between platforms
		stop(&r)
		return nil
	})
	return r, err
}

// measureWeb measures the start of the UI up to its first page, or else the pages that follow.
func (b bench) measureWeb(ctx context.Context, server *os.Process, pages []string) (r result, err error) {
	cmd := exec.CommandContext(ctx, b.program, "web", "--listen=127.0.0.1:0", "--from="+b.endpoint())
	out, err := cmd.StdoutPipe()
	if err != nil {
		return r, err
	}
	stop := b.meter(server)
	if err := cmd.Start(); err != nil {
		return r, err
	}
	defer interrupt(cmd)
	var login string
	if _, err := fmt.Fscanln(out, &login); err != nil {
		return r, err
	}
	jar, _ := cookiejar.New(nil) // never fails
	browser := &http.Client{Jar: jar, Timeout: 5 * time.Minute}
	home, _, _ := strings.Cut(login, "?")
	for _, address := range []string{login, home} {
		if err := visit(browser, address); err != nil {
			return r, err
		}
	}
	var started time.Duration
	for _, page := range pages {
		started, _ = usage(cmd.Process)
		stop = b.meter(server)
		if err := visit(browser, home+page); err != nil {
			return r, err
		}
	}
	r.cpu, r.kib = usage(cmd.Process)
	r.cpu -= started
	stop(&r)
	return r, nil
}

func visit(browser *http.Client, address string) error {
	resp, err := browser.Get(address)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}
