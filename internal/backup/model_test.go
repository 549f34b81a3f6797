package backup_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestLineageModel plays random mishaps on three sites with one bucket. No server may serve older or
// foreign data without saying so, and a site that loses only its disk must get its own data back.
func TestLineageModel(t *testing.T) {
	tier.Gate(t)
	newSiteWithS3(t)
	steps := tier.Cases(12, 4)
	var playing sync.WaitGroup // tests that set variables cannot be parallel
	for _, datastore := range []string{"sqlite", "cluster", "postgres"} {
		for _, backups := range []string{"snapshots", "continuous"} {
			playing.Go(func() {
				t.Run(datastore+"-"+backups, func(t *testing.T) { newWorld(t, datastore, backups == "continuous").play(steps) })
			})
		}
	}
	playing.Wait()
}

type world struct {
	*testing.T
	random     *rand.Rand
	dir        string
	nodes      int
	pg         *pgtest.Server // nil for SQLite
	continuous bool
	names      int
	served     map[string]bool // the writes that some server has found at its start

	// A cloned cluster keeps its series, so the manual requires another location for it.
	clonedCluster bool
}

// modelSite is a site, and what its operator believes.
type modelSite struct {
	machine, place, prefix, origin string

	want  string   // the last write
	saved string   // the last write that is certainly backed up
	had   []string // all that it has served

	refusal advice.Code // why its last start needed the operator
}

func newWorld(t *testing.T, datastore string, continuous bool) *world {
	w := &world{T: t, random: testaid.NewRandom(t), dir: testaid.ShortDir(t), nodes: 1, continuous: continuous, served: map[string]bool{}}
	if !tier.Exhaustive() { // the gate judges a change, so it always plays the same sequences
		w.random = rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(t.Name()))), 0))
	}
	switch datastore {
	case "cluster":
		w.nodes = 3
	case "postgres":
		w.pg = pgtest.ForTest(t)
	}
	return w
}

func (w *world) name(kind string) string {
	w.names++
	return fmt.Sprint(kind, w.names)
}

func (w *world) play(steps int) {
	sites := make([]*modelSite, 3)
	for i := range sites {
		sites[i] = &modelSite{machine: w.name("m"), place: w.newPlace(""), prefix: w.name("site"), origin: []string{"own", "any"}[i%2]}
		w.boot(sites[i], nil)
	}
	mishaps := []string{"dead disk", "new machine", "changed path", "copied config", "copied image", "clone", "drill", "missing mount", "reset", "restore"}
	for range steps {
		order, mishap := w.random.Perm(len(sites)), mishaps[w.random.IntN(len(mishaps))]
		w.Logf("%s on %+v", mishap, *sites[order[0]])
		w.suffer(mishap, sites[order[0]], sites[order[1]])
	}
}

func (w *world) suffer(mishap string, s, other *modelSite) {
	var meanwhile func()
	switch mishap {
	case "dead disk":
		w.replace(s.place, "")
		acceptable := []string{s.saved, s.want}
		copied := w.pg != nil || w.served[s.saved] || w.served[s.want]
		served := w.boot(s, nil)
		blocked := s.refusal == service.ErrLogLacks || copied && s.refusal == service.ErrSeveral // by a copy
		if !blocked && (s.refusal != "" || !slices.Contains(acceptable, served)) {
			w.Fatalf("it serves %q, not one of %q: %v", served, acceptable, s.refusal)
		}
		return
	case "new machine":
		s.machine, s.place = w.name("m"), w.newPlace("")
	case "changed path":
		s.place = w.newPlace("")
		w.boot(s, nil)
		if s.refusal != service.ErrElsewhere && (w.pg == nil || s.origin == "own") {
			w.Fatalf("the data lies in the old location: %v", s.refusal)
		}
		return
	case "copied config":
		if !w.clonedCluster {
			s.prefix = other.prefix
		}
	case "copied image":
		*s = modelSite{machine: w.name("m"), place: w.newPlace(""), prefix: other.prefix, origin: s.origin}
	case "clone":
		*s = modelSite{machine: w.name("m"), place: w.newPlace(other.place), prefix: other.prefix, origin: s.origin, want: other.want}
		if w.nodes > 1 {
			s.prefix, w.clonedCluster = w.name("site"), true
		}
	case "drill":
		meanwhile = func() {
			alone := *w
			alone.nodes, alone.continuous = 1, false
			alone.boot(&modelSite{machine: alone.name("drill"), place: alone.newPlace(""), prefix: s.prefix, origin: "any"}, nil)
			w.names = alone.names
		}
	case "missing mount":
		volume := w.newPlace(s.place)
		w.replace(s.place, "")
		w.boot(s, nil)
		w.replace(s.place, volume)
	case "reset", "restore":
		w.recover(s, mishap)
	}
	w.boot(s, meanwhile)
}

// newPlace returns a data location with a copy of another one, or an empty one.
func (w *world) newPlace(from string) string {
	place := w.name("p")
	w.replace(place, from)
	return place
}

func (w *world) replace(place, from string) {
	if w.pg == nil {
		testaid.Must(w, os.RemoveAll(filepath.Join(w.dir, place)))
		if from != "" {
			testaid.Must(w, exec.Command("cp", "-a", filepath.Join(w.dir, from), filepath.Join(w.dir, place)).Run())
		}
		return
	}
	db, err := pgx.Connect(w.Context(), w.pg.URL("postgres"))
	testaid.Must(w, err)
	testaid.Must(w, clitest.ErrOf(db.Exec(w.Context(), "DROP DATABASE IF EXISTS "+place)))
	testaid.Must(w, clitest.ErrOf(db.Exec(w.Context(), "CREATE DATABASE "+place+" TEMPLATE "+cmp.Or(from, "template0"))))
	testaid.Must(w, db.Close(w.Context()))
}

func (w *world) flags(s *modelSite, node int) []string {
	location := "s3://backups/" + w.Name() + "/" + s.prefix
	flags := strings.Fields(fmt.Sprintf("--machine-name=%s-%d --data-dir=%s/%s/%[2]d --listen-client-urls=unix://%[3]s/%[1]s-%[2]d.sock", s.machine, node, w.dir, s.place))
	flags = append(flags, "--snapshot-schedule=@every 1s", "--snapshot-retention=3", "--snapshot-dir="+location+"/daily", "--restore-if-empty", "--restore-origin="+s.origin)
	if w.continuous {
		flags = append(flags, "--continuous-backup="+location+"/log", "--continuous-backup-interval=20ms")
	}
	if w.pg != nil {
		flags = append(flags, "--datastore="+w.pg.URL(s.place))
	}
	if w.nodes > 1 {
		peer := "unix://" + w.dir + "/peer"
		flags = append(flags, strings.Fields(fmt.Sprintf("--name=n%d --listen-peer-urls=%s%[1]d --join=%[2]s0,%[2]s1,%[2]s2 --cluster-size=3", node, peer))...)
	}
	return flags
}

// recover runs restore or reset, and the command that they print for the other nodes. If restore cannot
// choose, the operator starts over.
func (w *world) recover(s *modelSite, command string) {
	out, errs, code := clitest.Run(w.T, nil, append([]string{command, "--yes"}, w.flags(s, 0)...)...)
	w.Logf("%s\n%s%s", command, out, errs)
	switch {
	case code != 0 && command == "restore" && strings.Contains(errs, "keelson restore SOURCE"):
		w.recover(s, "reset")
		return
	case code != 0:
		w.FailNow()
	}
	for node := 1; node < w.nodes; node++ {
		clitest.MustRun(w.T, append([]string{"restore", "--rejoin", "--yes"}, w.flags(s, node)...)...)
	}
	s.want = ""
	if command == "restore" {
		from := fmt.Sprintf("%s/%s/0", w.dir, s.place)
		if w.pg != nil {
			from = w.pg.URL(s.place)
		}
		value, _, _ := clitest.Run(w.T, nil, "get", "/k", "--from="+from)
		s.want = strings.TrimSpace(value)
		if !slices.Contains(s.had, s.want) && !strings.Contains(out, "belongs to another machine") {
			w.Fatalf("restore has not said that %q is foreign", s.want)
		}
	}
}

// start returns the endpoint of the running site, or why a server has refused to start.
func (w *world) start(s *modelSite) (endpoint string, stop func(), _ error) {
	ctx, cancel := context.WithCancelCause(w.Context())
	servers := make([]*embed.Server, w.nodes)
	var starting sync.WaitGroup
	for node := range servers {
		settings := cli.AddDataFlags(new(cobra.Command))
		testaid.Must(w, errors.Join(settings.Flags.Parse(w.flags(s, node)), settings.Config.Read(settings.Flags, nil)))
		settings.Config.Server.Logger = testaid.NoLog()
		starting.Go(func() {
			server, err := embed.Start(ctx, settings.Config.Server)
			if err != nil {
				cancel(err)
				return
			}
			servers[node] = server
			select {
			case <-server.Ready():
			case <-server.Done():
				cancel(server.Err())
			}
		})
	}
	starting.Wait()
	stop = func() {
		cancel(nil)
		for _, server := range servers {
			if server != nil {
				_ = server.Close()
			}
		}
	}
	if err := context.Cause(ctx); err != nil {
		stop()
		return "", nil, err
	}
	return servers[0].Endpoint(), stop, nil
}

// boot runs a site for a while. It returns what the site has served first.
func (w *world) boot(s *modelSite, meanwhile func()) (served string) {
	endpoint, stop, err := w.start(s)
	s.refusal = advice.CodeOf(err)
	if err != nil {
		w.Log(err)
		if !slices.Contains([]advice.Code{service.ErrElsewhere, service.ErrSeveral, service.ErrForeign, service.ErrLogLacks}, s.refusal) {
			w.FailNow()
		}
		w.recover(s, []string{"restore", "reset"}[w.random.IntN(2)])
		endpoint, stop, err = w.start(s)
		testaid.Must(w, err)
	}
	defer stop()
	c := clitest.Connect(w.T, endpoint)
	defer c.Close()
	testaid.Eventually(w, "a read", func() bool {
		got, err := c.Get(w.Context(), "/k")
		if err == nil && got.Count > 0 {
			served = string(got.Kvs[0].Value)
		}
		return err == nil
	})
	w.Logf("%s serves %q", s.machine, served)
	if served != s.want {
		clitest.Settles(w.T, clitest.ExitFailed, "status --endpoints="+endpoint, "To accept the current data")
	}
	if served != "" && served != s.want && s.origin == "own" && !slices.Contains(s.had, served) {
		w.Fatal("that is another site's data")
	}
	s.had = append(s.had, served)
	w.served[served] = true
	w.awaitSnapshot(s, w.write(s, c))
	s.saved = s.want
	testaid.Eventually(w, "all nodes have recorded the data, and nothing is left to acknowledge", func() bool {
		out, _, _ := clitest.Run(w.T, nil, "status", "--acknowledge", "-o=json", "--timeout=20s", "--endpoints="+endpoint)
		return strings.Count(out, `"backup_id"`) >= w.nodes && !strings.Contains(out, `"notices"`) && !strings.Contains(out, `"learner"`)
	})
	if meanwhile != nil {
		meanwhile()
	}
	w.write(s, c)
	return served
}

func (w *world) write(s *modelSite, c *clientv3.Client) (revision int64) {
	s.want = w.name(s.machine + "-write")
	s.had = append(s.had, s.want)
	testaid.Eventually(w, "a write", func() bool {
		put, err := c.Put(w.Context(), "/k", s.want)
		if err == nil {
			revision = put.Header.Revision
		}
		return err == nil
	})
	return revision
}

func (w *world) awaitSnapshot(s *modelSite, revision int64) {
	line := regexp.MustCompile(fmt.Sprintf(`-%d-\S+ .* on %s-`, revision, s.machine))
	testaid.Eventually(w, "a snapshot", func() bool {
		time.Sleep(200 * time.Millisecond) // a listing is expensive
		out, _, _ := clitest.Run(w.T, nil, "snapshot", "list", "s3://backups/"+w.Name()+"/"+s.prefix+"/daily")
		return line.MatchString(out)
	})
}
