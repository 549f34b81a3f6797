package simulation

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

const (
	planLength = 12

	// childVariable has the directory of a child, which plays KEELSON_PLAN. A process for each plan contains leaks and hangs.
	childVariable = "KEELSON_SIMULATION_DIR"
)

// TestSimulation plays a number of incidents that depends on the tier.
func TestSimulation(t *testing.T) {
	text := os.Getenv("KEELSON_PLAN")
	if dir := os.Getenv(childVariable); dir != "" {
		play(t, parsePlan(text), dir)
	}
	if text != "" {
		r := run(t, parsePlan(text))
		t.Logf("\n%s", r.transcript)
		if r.Rule != "" {
			t.Fail()
		}
		return
	}
	explore(t.Context(), t, uint64(tier.Cases(300, 20)))
}

func TestSimulationForAnHour(t *testing.T) {
	tier.Scheduled(t, "simulation")
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Minute) // a slow machine plays fewer, so that the part fits into an hour
	defer cancel()
	explore(ctx, t, 6000)
}

// explore plays plans on two cores until one fails in a new way. It begins none after ctx has ended.
func explore(ctx context.Context, t *testing.T, count uint64) {
	seed := testaid.Seed(t, 1)
	if text := os.Getenv("KEELSON_INCIDENTS"); text != "" {
		count = must(strconv.ParseUint(text, 10, 64))
	}
	var mu sync.Mutex
	var begun, played uint64
	var cpu time.Duration
	var failed *result
	next := func() (p plan, more bool) {
		mu.Lock()
		defer mu.Unlock()
		if begun >= count || failed != nil || ctx.Err() != nil {
			return p, false
		}
		p = randomPlan(seed, int(min(planLength, count-begun)))
		seed++
		begun += uint64(len(p.steps))
		return p, true
	}
	var workers sync.WaitGroup
	for range 2 {
		workers.Go(func() {
			for p, more := next(); more; p, more = next() {
				r := run(t, p)
				mu.Lock()
				played += uint64(len(r.played.steps))
				cpu += r.cpu
				if known := findKnown(r); known != nil {
					t.Logf("after %d incidents, seed %d has found %s: %s", played, p.seed, known.name, r.played)
				} else if r.Rule != "" {
					t.Logf("after %d incidents, seed %d has broken the rule that %s: %s", played, p.seed, r.Rule, r.played)
					failed = cmp.Or(failed, r)
				} else {
					t.Logf("seed %d is clean: %d incidents in %v of CPU time", p.seed, len(r.played.steps), r.cpu.Round(time.Second/10))
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	t.Logf("%d incidents in %v of CPU time: %.0f per CPU-hour", played, cpu.Round(time.Second), float64(played)/cpu.Hours())
	if failed != nil {
		r := shrink(failed, func(p plan) *result { return run(t, p) })
		t.Fatalf("%s: %s\nTo repeat it: KEELSON_PLAN='%s' go test ./internal/simulation -run 'TestSimulation$'\n%s",
			r.Rule, r.Text, r.played, r.transcript)
	}
}

// result is what a child has done.
type result struct {
	outcome
	played     plan
	transcript string
	cpu        time.Duration
}

var progress = regexp.MustCompile(`(?m)=== (\d+ .*)$`)

// silenceLimit is how long a child may print nothing before it counts as hung. On a busy machine, a whole plan can take longer.
const silenceLimit = 15 * time.Minute

// watchedOutput collects a child's output, and restarts a timer at each write.
type watchedOutput struct {
	text    []byte
	silence *time.Timer
}

func (o *watchedOutput) Write(p []byte) (int, error) {
	o.silence.Reset(silenceLimit)
	o.text = append(o.text, p...)
	return len(p), nil
}

func run(t *testing.T, p plan) *result {
	dir := must(os.MkdirTemp(cmp.Or(os.Getenv("KEELSON_LOGS"), fastDir()), "sim"))
	if os.Getenv("KEELSON_LOGS") == "" {
		defer os.RemoveAll(dir)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &watchedOutput{silence: time.AfterFunc(silenceLimit, cancel)}
	defer out.silence.Stop()
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestSimulation$")
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGQUIT) } // it then prints its goroutines
	child.Env = []string{
		childVariable + "=" + dir, "KEELSON_PLAN=" + p.String(), "GOMAXPROCS=1", "GOGC=400", "GORACE=halt_on_error=1", "TZ=UTC", "TMPDIR=" + dir,
		"AWS_ENDPOINT_URL_S3=http://" + bucketAddress, "AWS_REGION=local", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b",
		"AWS_EC2_METADATA_DISABLED=true",
	}
	child.Stdout, child.Stderr = out, out
	err := child.Run()
	if child.ProcessState == nil {
		testaid.Must(t, err)
	}
	steps, last, _ := bytes.Cut(out.text, []byte(outcomePrefix))
	r := &result{transcript: string(steps), cpu: child.ProcessState.UserTime() + child.ProcessState.SystemTime()}
	if err != nil || json.Unmarshal(last, &r.outcome) != nil {
		r.outcome = outcome{Played: strconv.FormatUint(p.seed, 10), Rule: ruleCrash, Text: child.ProcessState.String()}
		for _, match := range progress.FindAllStringSubmatch(r.transcript, -1) {
			r.Played = match[1]
		}
	}
	r.played = parsePlan(r.Played)
	return r
}

// fastDir returns shared memory if it has room, where a sync takes no real time. Otherwise it returns "".
func fastDir() string {
	if _, free, err := durable.Space("/dev/shm"); err == nil && free > 4<<30 {
		return "/dev/shm"
	}
	return ""
}

// shrink drops steps and overlaps for as long as the same rule is broken.
func shrink(failed *result, run func(plan) *result) *result {
	try := func(steps []step) bool {
		r := run(plan{failed.played.seed, steps})
		same := r.Rule == failed.Rule && findKnown(r) == findKnown(failed)
		if same {
			failed = r
		}
		return same
	}
	for size := max(len(failed.played.steps)/2, 1); size > 0; {
		before := len(failed.played.steps)
		for i := 0; i+size <= len(failed.played.steps); {
			if !try(slices.Delete(slices.Clone(failed.played.steps), i, i+size)) {
				i += size
			}
		}
		if size > 1 || len(failed.played.steps) == before {
			size /= 2
		}
	}
	for i := range len(failed.played.steps) {
		if steps := slices.Clone(failed.played.steps); i < len(steps) && steps[i].overlaps { // a repeat can fail sooner
			steps[i].overlaps = false
			try(steps)
		}
	}
	return failed
}

func TestShrink(t *testing.T) {
	needsTwo := regexp.MustCompile(`grow:\d .*\+kill:\d`)
	run := func(p plan) *result {
		r := &result{played: p}
		if needsTwo.MatchString(p.String()) {
			r.Rule = ruleCrash
		} else if strings.Contains(p.String(), "reboot") {
			r.Rule = ruleWrites // another failure must not take its place
		}
		return r
	}
	got := shrink(run(parsePlan("7 reboot:1 clone:2 +grow:3 reboot:4 +restart:5 +kill:6 restore:7")), run)
	if want := "7 grow:3 +kill:6"; got.played.String() != want {
		t.Errorf("the plan is %q, want %q", got.played, want)
	}
}
