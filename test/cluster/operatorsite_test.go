package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

const (
	leakedValue = "LEAKLEAK"

	// ownWrites exceeds the revisions that Secrets and purges add to those of the model, and is far below any jump.
	ownWrites = 100
)

// operated is a history model whose servers have the package's settings, a bucket and a heartbeat.
type operated struct {
	*historyModel
	bucket    *s3test.Storage
	offline   atomic.Bool // the bucket refuses all requests
	heartbeat string
	beats     map[string]*atomic.Int64 // by server
	leaks     map[string]int64         // the revision of each purged Secret
}

func operate(m *historyModel) *operated {
	o := &operated{historyModel: m, bucket: s3test.Start(m.t, false), beats: map[string]*atomic.Int64{}, leaks: map[string]int64{}}
	o.bucket.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		offline := o.offline.Load()
		if offline {
			http.Error(w, "no route", http.StatusTeapot) // the client does not retry this
		}
		return offline
	})
	testaid.Must(o.t, os.Chmod(o.dir, 0o710)) // the group of the sockets must reach them
	credentials := fmt.Sprintf("AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", s3test.AccessKey, s3test.SecretKey)
	testaid.Must(o.t, os.WriteFile(o.dir+"/s3.env", []byte(credentials), 0o600))
	for _, x := range o.servers {
		o.beats[x.name] = new(atomic.Int64)
		x.settings, x.flags = append(x.settings, o.packaged(x)...), nil
	}
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { o.beats[r.URL.Path[1:]].Add(1) }))
	o.t.Cleanup(service.Close)
	o.heartbeat = service.URL
	o.install(harness.KeelsonBinary(o.t))
	o.start(o.servers...)
	return o
}

// packaged changes only the package's addresses and locations, and makes a day last a second.
func (o *operated) packaged(x *siteServer) []string {
	root, err := harness.Root()
	testaid.Must(o.t, err)
	return []string{
		"--config-file", filepath.Join(root, "packaging", "keelson.yaml"), "--machine-name", x.name,
		fmt.Sprint("--unix-socket-group=", os.Getgid()), "--listen-metrics-urls=unix://" + x.data + ".metrics",
		"--snapshot-s3-endpoint", o.bucket.URL, "--snapshot-s3-env-file", o.dir + "/s3.env",
		"--snapshot-dir=s3://backups/daily", "--snapshot-schedule=@every 1s",
		"--continuous-backup=s3://backups/log", "--continuous-backup-interval=50ms",
	}
}

// install takes effect at the next start.
func (o *operated) install(program string) {
	for _, x := range o.servers {
		x.program = wrap(o.t, "KEELSON_HEARTBEAT_URL="+o.heartbeat+"/"+x.name, program)
	}
}

// writeSecret deletes the Secret if value is empty.
func (o *operated) writeSecret(name, value string) int64 {
	const secret = `{"apiVersion":"v1","kind":"Secret","metadata":{"name":%q,"namespace":"shop","uid":"u"},"data":{"v":%q}}`
	op := clientv3.OpPut("/registry/secrets/shop/"+name, fmt.Sprintf(secret, name, value))
	if value == "" {
		op = clientv3.OpDelete(string(op.KeyBytes()))
	}
	faults.Retry(o.t, "a write", func(ctx context.Context) error {
		_, err := o.servers[0].client.Do(ctx, op)
		return err
	})
	return o.revision(o.servers[0])
}

// await is faults.Retry for a check that is too expensive to repeat at once.
func (o *operated) await(what string, check func() error) {
	o.t.Helper()
	faults.Retry(o.t, what, func(context.Context) error {
		err := check()
		if err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return err
	})
}

func (o *operated) metrics(x *siteServer) string {
	server := harness.Server{Socket: strings.TrimPrefix(x.endpoint, "unix://")}
	_, text, _ := server.Get(o.t.Context(), "/metrics") // callers wait for a line
	return text
}

// awaitBackups returns once both kinds have all writes. A server compares them with its data before that.
func (o *operated) awaitBackups() {
	o.t.Helper()
	began := time.Now().UTC().Format("20060102T150405Z")
	o.await("both backups", func() error {
		revision := o.revision(o.servers[0])
		saved := slices.ContainsFunc(o.bucket.Objects(o.t), func(name string) bool {
			_, made, _ := strings.Cut(name, fmt.Sprintf("-%d-", revision))
			return strings.HasPrefix(name, "daily/keelson-") && made >= began
		})
		shipped := saved && slices.ContainsFunc(o.servers, func(x *siteServer) bool {
			return strings.Contains(o.metrics(x), fmt.Sprintf("keelson_continuous_backup_revision %g\n", float64(revision)))
		})
		if !shipped {
			return fmt.Errorf("revision %d (has a snapshot: %t): %+v", revision, saved, o.status(o.servers[0]))
		}
		return nil
	})
}

type statusFinding struct {
	Code, Text string
	Next       string `json:"next_step"`
}

type statusReport struct {
	Verdict            string
	Problems, Warnings []statusFinding
}

// ask runs a command whose exit code does not matter.
func (o *operated) ask(x *siteServer, line string) []byte {
	cmd := exec.Command(harness.KeelsonBinary(o.t), append(strings.Fields(line), "--endpoints", x.endpoint)...)
	cmd.Env = []string{
		"AWS_ENDPOINT_URL_S3=" + o.bucket.URL, "AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
	}
	out, _ := cmd.Output()
	return out
}

func (o *operated) status(x *siteServer) (r statusReport) {
	testaid.Must(o.t, json.Unmarshal(o.ask(x, "status -o=json --timeout=10s"), &r))
	return r
}

func (o *operated) acknowledge() { o.ask(o.anyServer(), "status --acknowledge --timeout=1m") }

// openProblems makes a server check itself, and returns the codes that its log has begun and not ended.
func (o *operated) openProblems(x *siteServer) (codes []string) {
	testaid.Must(o.t, syscall.Kill(x.PID(), syscall.SIGHUP))
	log := string(x.Log())
	for line := range strings.Lines(log[strings.LastIndex(log, "starting keelson"):]) {
		var entry struct{ Msg, Code string }
		switch {
		case !strings.Contains(line, "a problem has") || json.Unmarshal([]byte(line), &entry) != nil:
		case entry.Msg == "a problem has begun":
			codes = append(codes, entry.Code)
		case slices.Contains(codes, entry.Code):
			i := slices.Index(codes, entry.Code)
			codes = slices.Delete(codes, i, i+1)
		}
	}
	return codes
}

// expectAlarm waits until the servers have logged a problem, and checks that they are silent. It returns the advice.
func (o *operated) expectAlarm(code string, servers ...*siteServer) (advice string) {
	o.t.Helper()
	for _, x := range servers {
		o.await(x.name+" logs "+code, func() error {
			if open := o.openProblems(x); !slices.Contains(open, code) {
				return fmt.Errorf("it has %v", open)
			}
			return nil
		})
		before := o.beats[x.name].Load()
		o.openProblems(x)
		for _, p := range o.status(x).Problems {
			if p.Code == code {
				advice = p.Next
			}
		}
		if o.beats[x.name].Load() != before {
			o.t.Fatalf("%s calls its heartbeat URL despite %s", x.name, code)
		}
	}
	return advice
}

// expectQuiet waits until all findings have cleared by themselves, and every server has called its heartbeat URL.
func (o *operated) expectQuiet() {
	o.t.Helper()
	o.awaitBackups()
	for _, x := range o.servers {
		before := o.beats[x.name].Load()
		o.await(x.name+" is quiet", func() error {
			open, r := o.openProblems(x), o.status(x)
			if len(open)+len(r.Warnings) > 0 || r.Verdict != "ok" || o.beats[x.name].Load() == before {
				return fmt.Errorf("its log has %v, and status %+v", open, r)
			}
			return nil
		})
	}
	o.expectData()
	for name, revision := range o.leaks {
		for _, command := range []string{fmt.Sprint("get --revision=", revision), "undelete"} {
			if out := o.ask(o.anyServer(), command+" secret/"+name+" -n shop --show-secrets"); strings.Contains(string(out), leakedValue) {
				o.t.Fatalf("%s serves the purged value of %s", command, name)
			}
		}
	}
}

// expectData compares the keys with the model. The revision may have jumped only where the model says so.
func (o *operated) expectData() {
	o.t.Helper()
	var resp *clientv3.GetResponse
	faults.Retry(o.t, "a read", func(ctx context.Context) (err error) {
		resp, err = o.servers[0].client.Get(ctx, modelPrefix, clientv3.WithPrefix())
		return err
	})
	got := make(map[string]modelWrite)
	for _, kv := range resp.Kvs {
		got[string(kv.Key)] = modelWrite{revision: kv.ModRevision, key: string(kv.Key), value: string(kv.Value)}
	}
	if !maps.Equal(got, o.at(1<<62)) {
		o.t.Fatalf("the keys are %.20v, want %.20v", got, o.at(1<<62))
	}
	revisions := append([]int64{0, resp.Header.Revision}, o.jumps...)
	for _, w := range o.writes {
		revisions = append(revisions, w.revision)
	}
	slices.Sort(revisions)
	for i, next := range revisions[1:] {
		if next-revisions[i] > ownWrites && !slices.Contains(o.jumps, next) {
			o.t.Fatalf("the revision has jumped from %d to %d", revisions[i], next)
		}
	}
}

// jumpTo continues a timeline above all revisions that clients have seen.
func (o *operated) jumpTo(l timeline) {
	harness.Eventually(o.t, "the revision is raised", func() bool { return o.revision(o.servers[0]) > slices.Max(o.written)+ownWrites })
	o.continueFrom(l)
}
