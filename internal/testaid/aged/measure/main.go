// Command measure measures questions about a day of history: the CPU time and memory that each costs
// the command and a freshly started server. It needs Linux.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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

const (
	inNamespace = " -n " + aged.Namespace
	planOnly    = " --dry-run --kubeconfig=/dev/null"
)

// questions are the arguments of commands. web alone stands for its start, and web PATH for one page of a running UI.
var questions = []string{
	"get deploy/app-1 --at=12h" + inNamespace,
	"get policyreports.wgpolicyk8s.io/app-1" + inNamespace,
	"get policyreport/app-1" + inNamespace,
	"log deploy/app-1" + inNamespace,
	"log -A --since=5m",
	"log -A --since=1h --by=kubectl",
	"log -A --since=1h --operations",
	"log --operations" + inNamespace,
	"log -A --operations",
	"diff --at=12h" + inNamespace,
	"diff -A --at=1h --summary",
	"top",
	"top --writes",
	"undo deploy/app-1 --at=13h" + inNamespace + planOnly,
	"undo --at=13h" + inNamespace + planOnly,
	"undo -A --at=1h" + planOnly,
	"undelete",
	"undelete ns/" + aged.Deleted,
	"undelete cm/app-0" + inNamespace,
	"web",
	"web object?key=/registry/deployments/" + aged.Namespace + "/app-1",
	"web changes?since=1h",
	"web changes?since=1h&at=1h",
}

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
	var stamps []string
	for _, age := range []string{"5m", "1h", "12h", "13h"} {
		d, _ := time.ParseDuration(age) // they are valid
		stamps = append(stamps, "="+age, "="+s.End.Add(-d).Format(time.RFC3339))
	}
	times := strings.NewReplacer(stamps...)
	columns := "CPU time | the server's share | peak memory | the server's growth"
	if b.link != nil {
		columns = "time | CPU time | round trips | new connections"
	}
	fmt.Fprintf(os.Stdout, "| %d objects | %s |\n|---|---|---|---|---|\n", scale*aged.Day.Objects, columns)
	for _, question := range questions {
		results := make([]result, rounds)
		for i := range results {
			if results[i], err = b.measure(ctx, strings.Fields(times.Replace(question))); err != nil {
				return fmt.Errorf("%s: %w", question, err)
			}
		}
		slices.SortFunc(results, func(x, y result) int { return cmp.Compare(x.cpu, y.cpu) })
		r := results[rounds/2]
		cells := fmt.Sprintf("%.2f s | %.2f s | %d MiB | %d MiB", r.cpu.Seconds(), r.serverCPU.Seconds(), r.kib>>10, r.serverKiB>>10)
		if b.link != nil {
			cells = fmt.Sprintf("%.2f s | %.2f s | %d | %d", r.took.Seconds(), r.cpu.Seconds(), r.roundTrips, r.connections)
		}
		fmt.Fprintf(os.Stdout, "| `%s` | %s |\n", question, cells)
	}
	return b.writesBesideLog(ctx)
}

// writesBesideLog measures lease renewals without and with a client that reads the whole history.
func (b bench) writesBesideLog(ctx context.Context) error {
	return b.serve(ctx, func(_ *os.Process, client *clientv3.Client) error {
		if err := printLatency(ctx, client, "\nalone"); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, b.program, "log", "-A", "--from="+b.endpoint())
		if err := cmd.Start(); err != nil {
			return err
		}
		defer interrupt(cmd)
		return printLatency(ctx, client, "beside log -A")
	})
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
