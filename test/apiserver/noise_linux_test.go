package apiserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// The packaged settings, scaled down.
const (
	soakDisk    = 256 << 20
	soakQuota   = 32 << 20
	soakHistory = 48 << 20
	soakRounds  = 12
)

// soak is a control plane on a small disk.
type soak struct {
	*cluster
	disk       string
	restarting sync.RWMutex // clients wait, so that each error is a refusal
	written    atomic.Int64
}

// TestNoisyCluster runs a control plane for one retention, KEELSON_SOAK, while a controller
// rewrites a large object and other programs repeatedly fill the disk.
func TestNoisyCluster(t *testing.T) {
	tier.Scheduled(t, "noise")
	retention, err := time.ParseDuration(cmp.Or(os.Getenv("KEELSON_SOAK"), "30m"))
	testaid.Must(t, err)
	s := startSoak(t, retention)
	s.startControllers(t)
	s.createShop(t)
	round := retention * 9 / 10 / soakRounds
	began := time.Now()
	s.kubectl(t, "", "delete", "namespace", "shop", "--wait=false")

	ctx, stop := context.WithCancel(t.Context())
	var noise sync.WaitGroup
	defer noise.Wait()
	defer stop()
	noise.Go(func() { s.rewrite(ctx, t) })
	var memory, used []int64
	for i := range soakRounds {
		s.crowd(t, i%3 == 1)
		time.Sleep(time.Until(began.Add(round * time.Duration(i+1))))
		s.checkStatus(t)
		total, free, err := durable.Space(s.disk)
		testaid.Must(t, err)
		if free < total/10 {
			t.Errorf("round %d: only %d MiB are free", i, free>>20)
		}
		var peak int64
		_, err = fmt.Sscanf(memoryOf(t, s.backend.PID()), "VmHWM: %d", &peak)
		testaid.Must(t, err)
		memory, used = append(memory, peak>>10), append(used, s.size(t)>>20)
		if i == 0 || i == 2 || i == 4 { // the last process lives long enough to show growth
			s.restart(t, i != 0) // a third crash would be a crash loop
		}
	}
	t.Logf("%d MiB written; peak memory %v MiB; disk %v MiB", s.written.Load()>>20, memory, used)
	for _, series := range [][]int64{memory, used} {
		if slices.Max(series) > slices.Max(series[:soakRounds*2/3])*5/4 {
			t.Errorf("%v does not level off", series)
		}
	}
	if s.written.Load() < 2*soakDisk {
		t.Error("the noise has not filled the disk twice")
	}
	s.keelson(t, s.backend.Endpoint, "undelete", "ns/shop", "--apply", "--kubeconfig="+s.kubeconfig)
	if got := s.kubectl(t, "", "-n", "shop", "get", "secret/password", "-o", "go-template={{.data.password | base64decode}}"); got != "correct horse" {
		t.Errorf("the restored password is %q", got)
	}
	t.Log("\n" + s.keelson(t, s.backend.Endpoint, "top", "--writes", "--show=8"))
}

func startSoak(t *testing.T, retention time.Duration) *soak {
	s := &soak{disk: harness.TempDir(t)}
	testaid.Must(t, syscall.Mount("tmpfs", s.disk, "tmpfs", 0, fmt.Sprint("size=", soakDisk)))
	t.Cleanup(func() { testaid.Must(t, syscall.Unmount(s.disk, syscall.MNT_DETACH)) })
	packaged, err := os.ReadFile("../../packaging/keelson.yaml")
	testaid.Must(t, err)
	file := filepath.Join(t.TempDir(), "keelson.yaml")
	replaced := regexp.MustCompile(`(?m)^(data-dir|listen-|unix-socket|snapshot-|history-).*$`)
	testaid.Must(t, os.WriteFile(file, replaced.ReplaceAll(packaged, nil), 0o600))
	s.cluster = startOn(t, harness.StartServer(t, harness.Keelson, "--config-file="+file,
		"--data-dir="+s.disk+"/data", "--snapshot-dir="+s.disk+"/snapshots", "--snapshot-schedule=@every 10s", "--history-retention="+retention.String(),
		fmt.Sprint("--quota-backend-bytes=", soakQuota), fmt.Sprint("--history-max-bytes=", soakHistory),
	), "--etcd-compaction-interval=30s")
	return s
}

func (s *soak) restart(t *testing.T, crash bool) {
	s.restarting.Lock()
	defer s.restarting.Unlock()
	if !crash {
		testaid.Must(t, s.backend.Stop())
	}
	s.backend.Restart()
}

// rewrite replaces most of a large object, and records an Event, about five times a second.
func (s *soak) rewrite(ctx context.Context, t *testing.T) {
	data := make([]byte, 900<<10)
	api := s.client.CoreV1()
	o := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "noisy"}, BinaryData: map[string][]byte{"state": data}}
	_, err := api.ConfigMaps("default").Create(ctx, o, metav1.CreateOptions{})
	for tick := time.Tick(200 * time.Millisecond); err == nil; <-tick {
		_, _ = rand.Read(data[:600<<10]) // never fails
		s.restarting.RLock()
		_, err = api.ConfigMaps("default").Update(ctx, o, metav1.UpdateOptions{FieldManager: "noisy-controller"})
		if err == nil {
			_, err = api.Events("default").Create(ctx, &corev1.Event{ObjectMeta: metav1.ObjectMeta{GenerateName: "noisy-"}}, metav1.CreateOptions{})
		}
		s.restarting.RUnlock()
		s.written.Add(int64(len(data)))
	}
	if ctx.Err() == nil {
		t.Errorf("a write failed: %v", err)
	}
}

// crowd gradually fills the disk with another program's file, until the history must shrink; or removes that file.
func (s *soak) crowd(t *testing.T, fill bool) {
	file, err := os.Create(s.disk + "/images")
	testaid.Must(t, err)
	defer func() { testaid.Must(t, file.Close()) }()
	for i := 0; fill && i < 110; i++ {
		harness.Eventually(t, "keelson makes room", func() bool {
			total, free, err := durable.Space(s.disk)
			return err == nil && free > total*15/100
		})
		_, err := file.Write(make([]byte, 1<<20))
		testaid.Must(t, err)
	}
}

// size returns what keelson has on the disk.
func (s *soak) size(t *testing.T) int64 {
	total, free, err := durable.Space(s.disk)
	testaid.Must(t, err)
	other, err := os.Stat(s.disk + "/images")
	testaid.Must(t, err)
	return total - free - other.Size()
}

// checkStatus accepts only the warnings that are true here.
func (s *soak) checkStatus(t *testing.T) {
	out, err := exec.Command(s.backend.Program, "status", "-o", "json", "--timeout=20s", "--endpoints="+s.backend.Endpoint).Output()
	type finding struct{ Code, Text string }
	var report struct{ Problems, Warnings []finding }
	testaid.Must(t, json.Unmarshal(out, &report))
	if err != nil || slices.ContainsFunc(report.Warnings, func(w finding) bool { return w.Code != "unprotected" && w.Code != "backup-short" }) {
		t.Errorf("status: %v, %+v", err, report)
	}
}
