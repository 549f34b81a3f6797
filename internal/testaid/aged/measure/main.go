// Command measure measures questions about a day of history: their time, and the CPU and peak
// memory of client and server together. Each question gets a freshly started server. It needs Linux.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/pkg/embed"
)

// retention keeps the generated day from expiring during the measurement.
const retention = 30 * time.Hour

func main() {
	dir := flag.String("dir", os.TempDir(), "`directory` for the stores, which are reused for five hours")
	program := flag.String("keelson", "bin/keelson", "the `program` to measure")
	scale := flag.Int("scale", 1, "the size of the cluster, in units of 5,000 objects and 200,000 versions")
	rounds := flag.Int("rounds", 3, "how often each question is asked; generate with 0 first, since a child process inherits the peak memory")
	distance := flag.Duration("postgres", 0, "use a temporary PostgreSQL with this round-trip `time`, instead of SQLite")
	flag.Parse()
	b := bench{program: *program, dir: filepath.Join(*dir, fmt.Sprint("aged-", *scale))}
	run := b.run
	if *distance > 0 {
		b.distance = *distance
		run = b.runDistant
	}
	if err := run(context.Background(), *scale, *rounds); err != nil {
		fmt.Fprintln(os.Stderr, "aged:", err)
		os.Exit(1)
	}
}

type bench struct {
	program, dir string

	// Only for PostgreSQL.
	distance  time.Duration
	datastore string
	link      *aged.Link
}

func (b bench) endpoint() string { return "unix://" + b.dir + "/socket" }

func (b bench) generate(ctx context.Context, scale int) (s aged.Store, err error) {
	file := filepath.Join(b.dir, "store.json")
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &s) == nil && time.Since(s.End) < 5*time.Hour {
		return s, nil
	}
	if err := os.RemoveAll(b.dir); err != nil {
		return s, err
	}
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return s, err
	}
	cfg, size := embed.DefaultConfig(), aged.Day.Times(scale)
	cfg.DataDir, cfg.ListenClientURLs, cfg.HistoryRetention, cfg.Logger = b.dir+"/data", []string{b.endpoint()}, retention, testaid.NoLog()
	cfg.Datastore = cmp.Or(b.datastore, cfg.Datastore)
	if s, err = aged.Generate(ctx, cfg, size); err != nil {
		return s, err
	}
	text, err := json.Marshal(s)
	if err != nil {
		return s, err
	}
	return s, os.WriteFile(file, text, 0o600)
}

func (b bench) run(ctx context.Context, scale, rounds int) error {
	s, err := b.generate(ctx, scale)
	if err != nil || rounds == 0 {
		return err
	}
	ago := func(d time.Duration) string { return "=" + s.End.Add(-d).Format(time.RFC3339) }
	times := strings.NewReplacer("=5s", ago(5*time.Second), "=5m", ago(5*time.Minute), "=1h", ago(time.Hour), "=12h", ago(12*time.Hour), "=13h", ago(13*time.Hour))
	columns := "own memory | resident"
	if b.link != nil {
		columns = "round trips | new connections"
	}
	fmt.Fprintf(os.Stdout, "| %d objects | time | CPU | %s |\n|---|---|---|---|---|\n", scale*aged.Day.Objects, columns)
	for _, question := range []string{
		"log -A --since=5s", "log -A --since=5m", "log -n " + aged.Namespace + " --since=1h", "log deploy/app-1 -n " + aged.Namespace,
		"log -A --since=1h --operations", "log -n " + aged.Namespace + " --operations",
		"undo -n " + aged.Namespace + " --at=13h --dry-run --kubeconfig=/dev/null",
		"undelete", "undelete ns/" + aged.Deleted, "undelete cm/app-0 -n " + aged.Namespace,
		"diff -n " + aged.Namespace + " --at=12h", "top --writes", "web --listen=127.0.0.1:0",
	} {
		results := make([]result, rounds)
		for i := range results {
			if results[i], err = b.measure(ctx, strings.Fields(times.Replace(question))); err != nil {
				return fmt.Errorf("%s: %w", question, err)
			}
		}
		slices.SortFunc(results, func(x, y result) int { return cmp.Compare(x.took, y.took) })
		r := results[rounds/2]
		cells := fmt.Sprintf("%d MiB | %d MiB", r.anonymous>>10, r.kib>>10)
		if b.link != nil {
			cells = fmt.Sprintf("%d | %d", r.roundTrips, r.connections)
		}
		fmt.Fprintf(os.Stdout, "| `%s` | %.2f s | %.2f s | %s |\n", question, r.took.Seconds(), r.cpu.Seconds(), cells)
	}
	return b.writesBesideLog(ctx)
}

type result struct {
	took, cpu time.Duration
	kib       int64 // resident, with the program's pages once for each process
	anonymous int64 // without them

	roundTrips, connections int64 // including the server's background work
}

// start starts a process. stop interrupts it, unless it has exited, and adds what it has used.
func (r *result) start(cmd *exec.Cmd) (stop func(), err error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	peak := make(chan int64)
	go func() {
		for most := int64(0); ; time.Sleep(10 * time.Millisecond) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
			_, text, _ := strings.Cut(string(status), "RssAnon:")
			var kib int64
			if _, err := fmt.Sscan(text, &kib); err != nil { // it has exited
				peak <- most
				return
			}
			most = max(most, kib)
		}
	}()
	return func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
		r.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		r.kib += reflect.ValueOf(cmd.ProcessState.SysUsage()).Elem().FieldByName("Maxrss").Int() // its type differs between platforms
		r.anonymous += <-peak
	}, nil
}

// serve calls fn while a server runs.
func (b bench) serve(ctx context.Context, r *result, fn func(*clientv3.Client) error) error {
	server := exec.CommandContext(ctx, b.program, "--data-dir="+b.dir+"/data", "--listen-client-urls="+b.endpoint(), "--history-retention="+retention.String())
	if b.datastore != "" {
		server.Args = append(server.Args, "--datastore="+b.datastore)
	}
	stop, err := r.start(server)
	if err != nil {
		return err
	}
	defer stop()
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
	return fn(client)
}

func (b bench) measure(ctx context.Context, args []string) (r result, err error) {
	err = b.serve(ctx, &r, func(*clientv3.Client) error {
		cmd := exec.CommandContext(ctx, b.program, append(args, "--from="+b.endpoint())...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if b.link != nil {
			b.link.RoundTrips.Store(0)
			b.link.Connections.Store(0)
			defer func() { r.roundTrips, r.connections = b.link.RoundTrips.Load(), b.link.Connections.Load() }()
		}
		began := time.Now()
		stop, err := r.start(cmd)
		if err != nil {
			return err
		}
		if args[0] == "web" {
			err = firstPage(out)
		} else {
			_, err = io.Copy(io.Discard, out)
		}
		r.took = time.Since(began)
		stop()
		planned := strings.Contains(stderr.String(), "has no current context") // undo has printed its plan
		if code := cmd.ProcessState.ExitCode(); code != 0 && !planned && (args[0] != "diff" || code != 1) {
			return fmt.Errorf("exit code %d: %s", code, &stderr)
		}
		return err
	})
	return r, err
}

func firstPage(out io.Reader) error {
	var login string
	if _, err := fmt.Fscanln(out, &login); err != nil {
		return err
	}
	jar, _ := cookiejar.New(nil) // never fails
	page, _, _ := strings.Cut(login, "?")
	for _, address := range []string{login, page} {
		resp, err := (&http.Client{Jar: jar}).Get(address)
		if err != nil {
			return err
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			return errors.Join(err, errors.New(resp.Status))
		}
	}
	return nil
}

// writesBesideLog measures lease renewals without and with a client that reads the whole history.
func (b bench) writesBesideLog(ctx context.Context) error {
	var r result
	err := b.serve(ctx, &r, func(client *clientv3.Client) error {
		if err := printLatency(ctx, client, "\nalone"); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, b.program, "log", "-A", "--from="+b.endpoint())
		stop, err := r.start(cmd)
		if err != nil {
			return err
		}
		err = printLatency(ctx, client, "beside log -A")
		began := time.Now()
		stop()
		r.took = time.Since(began)
		return err
	})
	fmt.Fprintf(os.Stdout, "log -A: %d MiB of own memory, and %v to stop after Ctrl-C\n", r.anonymous>>10, r.took.Round(time.Millisecond))
	return err
}

func printLatency(ctx context.Context, client *clientv3.Client, when string) error {
	took := make([]time.Duration, 500)
	for i := range took {
		time.Sleep(20 * time.Millisecond)
		began := time.Now()
		if _, err := client.Put(ctx, "/registry/leases/kube-system/bench", "renewed"); err != nil {
			return err
		}
		took[i] = time.Since(began).Round(10 * time.Microsecond)
	}
	slices.Sort(took)
	fmt.Fprintf(os.Stdout, "%s, a write takes %v (p99 %v)\n", when, took[len(took)/2], took[len(took)*99/100])
	return nil
}
