// Command kube measures what users of Kubernetes wait for, and what an idle control plane
// costs, through a real kube-apiserver on each system.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/bench/internal/report"
	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/test/harness"
)

const usage = `kube measures through a real kube-apiserver.

  go run ./kube [flags] reads    the latency of consistent GETs and LISTs
  go run ./kube [flags] tasks    how long three kubectl commands take
  go run ./kube [flags] edge     disk wear, CPU time and memory below an idle control plane; needs root

Flags:
`

// settings has the flags.
type settings struct {
	systems, versions, dir, readme, programs string
	window                                   time.Duration
	rounds                                   int
}

// suite is a set of measurements that make one table.
type suite struct {
	systems  string   // the default
	columns  []string // for each release
	programs []string // besides kube-apiserver
	// measure returns a cell for each column.
	measure func(context.Context, *apiServer, settings) ([]string, error)
}

var suites = map[string]suite{
	"reads": {
		systems: "etcd,kine,keelson,*-cluster,*-pg,keelson-pg3,*-my",
		columns: []string{"GET", "LIST"}, measure: measureReads,
	},
	"tasks": {
		systems: "etcd,kine,keelson", programs: []string{"kubectl", "kube-controller-manager"},
		columns: []string{"apply 200 objects", "delete a namespace of 1,000", "start 100 replicas"}, measure: measureTasks,
	},
}

func main() {
	var s settings
	flag.StringVar(&s.systems, "systems", "", "`names`, separated by commas; except for edge, * matches any text (default: those in README.md)")
	flag.StringVar(&s.versions, "versions", harness.KubeReleases[0].Name(), "`releases` of Kubernetes, oldest first, separated by commas")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "`directory` for the data, on the disk to be measured; PostgreSQL's user must have access")
	flag.StringVar(&s.readme, "readme", "", "Markdown `file` in which to replace the table")
	flag.DurationVar(&s.window, "duration", 0, "how long to measure (default 5s for reads, 10m for edge)")
	flag.StringVar(&s.programs, "programs", "", "for edge, the `directory` with kube-apiserver, kube-controller-manager and kube-scheduler")
	flag.IntVar(&s.rounds, "rounds", 1, "how often each task is measured; the table has the median")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if _, ok := suites[flag.Arg(0)]; !ok && flag.Arg(0) != "edge" || flag.NArg() != 1 || s.rounds < 1 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(flag.Arg(0), s); err != nil {
		fmt.Fprintln(os.Stderr, "kube:", err)
		os.Exit(1)
	}
}

func run(name string, s settings) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if name == "edge" {
		return runEdge(ctx, s)
	}
	s.window = cmp.Or(s.window, 5*time.Second)
	suite := suites[name]
	if s.systems == "" {
		s.systems = suite.systems
	}
	chosen, err := systems.Find(strings.Split(s.systems, ","))
	if err != nil {
		return err
	}
	releases, err := suite.build(s.versions)
	if err != nil {
		return err
	}
	header := []string{"system"}
	for _, release := range releases {
		for _, column := range suite.columns {
			header = append(header, release.Name()+": "+column)
		}
	}
	table := row(header) + "|---|" + strings.Repeat("---:|", len(header)-1) + "\n"
	fmt.Fprint(os.Stdout, table)
	var failures error
	for _, system := range chosen {
		cells, err := suite.onSystem(ctx, system, releases, s)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", system.Name, err))
		}
		if ctx.Err() != nil {
			return failures
		}
		cells = append([]string{"`" + system.Name + "`"}, cells...)
		line := row(append(cells, slices.Repeat([]string{"failed"}, len(header)-len(cells))...))
		fmt.Fprint(os.Stdout, line)
		table += line
	}
	if s.readme != "" {
		failures = errors.Join(failures, report.ReplaceTable(s.readme, "go run ./kube "+name, name, table))
	}
	return failures
}

// build builds the programs of the releases, so that no build disturbs a measurement.
func (s suite) build(versions string) (releases []harness.KubeRelease, err error) {
	for name := range strings.SplitSeq(versions, ",") {
		release, err := harness.FindKube(name)
		if err != nil {
			return nil, err
		}
		for _, program := range append([]string{"kube-apiserver"}, s.programs...) {
			if _, err := release.Build(program); err != nil {
				return nil, err
			}
		}
		releases = append(releases, release)
	}
	return releases, nil
}

// onSystem starts a system, and measures with one release after the other, as in an upgrade.
// After an error it returns the cells that it has.
func (s suite) onSystem(ctx context.Context, system systems.System, releases []harness.KubeRelease, set settings) (cells []string, err error) {
	dir, err := os.MkdirTemp(set.dir, "kube")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := os.Chmod(dir, 0o711); err != nil { // a database may run as another user
		return nil, err
	}
	cache, err := harness.Cache()
	if err != nil {
		return nil, err
	}
	program, err := system.Build(cache, dir)
	if err != nil {
		return nil, err
	}
	server, err := system.Start(ctx, program, dir, false)
	if err != nil {
		return nil, err
	}
	defer server.Kill()
	for _, release := range releases {
		err := withAPIServer(ctx, server, release, func(ctx context.Context, api *apiServer) error {
			measured, err := s.measure(ctx, api, set)
			cells = append(cells, measured...)
			return err
		})
		if err != nil {
			return cells, fmt.Errorf("with Kubernetes %s: %w", release.Name(), err)
		}
	}
	return cells, nil
}

func row(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// percentile returns the duration that p percent of all do not exceed.
func percentile(all []time.Duration, p int) time.Duration {
	slices.Sort(all)
	return all[(len(all)*p+99)/100-1]
}
