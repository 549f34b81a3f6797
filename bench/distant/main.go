// Command distant measures servers that share a database in another zone. It reports latency
// for each server, because a starved one has too few writes to show in a pooled percentile.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/bench/internal/report"
	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
	"github.com/keelson-io/keelson/test/harness"
)

const (
	clients = 30

	header = "| round trip | servers | writes/s (range) | × 3 kines | p99 of each server, ms | idle server: p50 / p99, round trips | failed | CPU per write | memory |\n" +
		"|---:|---|---:|---:|---:|---:|---:|---:|---:|\n"
)

// settings has the flags.
type settings struct {
	distances, database, dir, readme string
	puts                             bool
	rounds                           int
	window                           time.Duration
}

func main() {
	var s settings
	flag.StringVar(&s.distances, "distances", "0.5ms,2ms,10ms", "round-trip `times` to the database, separated by commas")
	flag.StringVar(&s.database, "database", "pg", "pg for PostgreSQL, or my for MariaDB")
	flag.BoolVar(&s.puts, "puts", false, "send plain puts instead of kube-apiserver's transactions")
	flag.IntVar(&s.rounds, "rounds", 5, "how often each row is measured")
	flag.DurationVar(&s.window, "duration", 2*time.Second, "how long each measurement takes")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "`directory` for the data, on the disk to be measured; the database's user must have access")
	flag.StringVar(&s.readme, "readme", "", "Markdown `file` in which to replace the table")
	flag.Parse()
	if flag.NArg() > 0 || s.rounds < 1 || s.window <= 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(s); err != nil {
		fmt.Fprintln(os.Stderr, "distant:", err)
		os.Exit(1)
	}
}

// layout is a number of servers on one database.
type layout struct {
	system  systems.System
	program string
	servers int
}

func run(s settings) error {
	found, err := systems.Find([]string{"kine-" + s.database, "keelson-" + s.database})
	if err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp(s.dir, "distant"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(s.dir) }()
	cache, err := harness.Cache()
	if err = cmp.Or(err, os.Chmod(s.dir, 0o711)); err != nil { // the database may run as another user
		return err
	}
	kine, kineErr := found[0].Build(cache, s.dir)
	keelson, err := found[1].Build(cache, s.dir)
	if err = cmp.Or(kineErr, err); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	table := header
	fmt.Fprint(os.Stdout, table)
	for text := range strings.SplitSeq(s.distances, ",") {
		distance, err := time.ParseDuration(text)
		if err != nil || distance <= 0 {
			return fmt.Errorf("-distances: %q is not a positive duration", text)
		}
		rows, err := compare(ctx, s, distance, []layout{{found[0], kine, 3}, {found[1], keelson, 1}, {found[1], keelson, 3}})
		if err != nil {
			return err
		}
		fmt.Fprint(os.Stdout, rows)
		table += rows
	}
	if s.readme == "" {
		return nil
	}
	return report.ReplaceTable(s.readme, "go run ./distant -database "+s.database, "distant-"+s.database, table)
}

// compare measures the layouts in alternation, and returns their rows. The first is the base.
func compare(ctx context.Context, s settings, distance time.Duration, layouts []layout) (string, error) {
	rows := make([]row, len(layouts))
	for i, l := range layouts {
		server, err := l.system.Sharing(l.servers, distance).Start(ctx, l.program, fmt.Sprintf("%s/%d-%d", s.dir, distance.Microseconds(), i), false)
		if err != nil {
			return "", err
		}
		defer server.Kill()
		rows[i] = row{server: server, puts: s.puts, busy: make([][]time.Duration, l.servers)}
		if _, err := rows[i].write(ctx, time.Second/2, false); err != nil { // opens the connections
			return "", err
		}
	}
	for range s.rounds {
		for i := range rows {
			if err := rows[i].measure(ctx, s.window); err != nil {
				return "", err
			}
		}
	}
	var text strings.Builder
	for i := range rows {
		text.WriteString(rows[i].format(distance, &rows[0]))
	}
	return text.String(), nil
}

// row has the measurements of one layout.
type row struct {
	server         *systems.Server
	puts           bool
	rates          []float64
	busy           [][]time.Duration // latencies by server, while all are saturated
	idle           []time.Duration
	writes, failed int
	cpu            time.Duration
	memory         int64
}

// write spreads the clients over the servers. With idle, the first server gets none of them, but
// an occasional write.
func (r *row) write(ctx context.Context, d time.Duration, idle bool) ([]workload.Writes, error) {
	results := make([]workload.Writes, r.server.Processes())
	var servers sync.WaitGroup
	defer servers.Wait()
	for i := range results {
		client, err := r.server.Client()
		if err != nil {
			return nil, err
		}
		n, pause := clients/len(results), func() time.Duration { return 0 }
		if idle && i == 0 {
			n, pause = 1, func() time.Duration { return rand.N(40 * time.Millisecond) }
		} else if idle {
			n = clients / (len(results) - 1)
		}
		servers.Go(func() {
			defer client.Close()
			_, _ = client.Get(ctx, "connect") // the writes count any failure
			results[i] = workload.WritePods(ctx, client, n, r.puts, d, pause)
		})
	}
	servers.Wait()
	for _, w := range results {
		r.failed += w.Failed
	}
	return results, ctx.Err()
}

func (r *row) measure(ctx context.Context, d time.Duration) error {
	before, beforeErr := r.server.Usage()
	began := time.Now()
	results, err := r.write(ctx, d, false)
	took := time.Since(began)
	after, afterErr := r.server.Usage()
	if err = cmp.Or(err, beforeErr, afterErr); err != nil {
		return err
	}
	writes := 0
	for i, w := range results {
		r.busy[i], writes = append(r.busy[i], w.Took...), writes+len(w.Took)-w.Failed
	}
	r.rates, r.writes = append(r.rates, float64(writes)/took.Seconds()), r.writes+writes
	r.cpu, r.memory = r.cpu+after.CPU-before.CPU, after.RSS
	if len(results) > 1 {
		if results, err = r.write(ctx, d, true); err == nil {
			r.idle = append(r.idle, results[0].Took...)
		}
	}
	return err
}

func (r *row) format(distance time.Duration, base *row) string {
	var each []string
	for _, took := range r.busy {
		each = append(each, report.Number(percentile(took, 99).Seconds()*1000))
	}
	idle := ""
	if len(r.idle) > 0 {
		idle = fmt.Sprintf("%.1f / %.1f", float64(percentile(r.idle, 50))/float64(distance), float64(percentile(r.idle, 99))/float64(distance))
	}
	rate := percentile(r.rates, 50)
	return fmt.Sprintf("| %g ms | %d `%s` | %s (%s–%s) | %.2f | %s | %s | %d | %s | %s |\n", distance.Seconds()*1000, len(r.busy), r.server.Name,
		report.Number(rate), report.Number(slices.Min(r.rates)), report.Number(slices.Max(r.rates)), rate/percentile(base.rates, 50),
		strings.Join(each, ", "), idle, r.failed, report.Time(float64(r.cpu.Microseconds())/float64(r.writes)), report.Bytes(float64(r.memory)))
}

func percentile[T cmp.Ordered](values []T, p int) T {
	return slices.Sorted(slices.Values(values))[(len(values)*p+99)/100-1]
}
