package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/test/harness"
)

// controlPlane is a Kubernetes of one node, with its datastore on its own disk.
type controlPlane struct {
	name    string
	disk    systems.Disk
	server  *systems.Server
	api     *apiServer
	running sync.WaitGroup
	exited  atomic.Pointer[error] // why the first program of Kubernetes has exited
	missed  atomic.Pointer[error] // the first heartbeat that has failed
}

// startDatastore runs a private copy of the program, read from the disk as after a boot. How much of
// a program is resident depends on how it came into the page cache.
func (p *controlPlane) startDatastore(ctx context.Context, system systems.System, program, dir string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	program = filepath.Join(dir, filepath.Base(program))
	if err := errors.Join(os.WriteFile(program, content, 0o700), systems.Evict(program)); err != nil {
		return err
	}
	if p.disk, err = systems.MountDisk(filepath.Join(dir, "data")); err != nil {
		return err
	}
	if p.server, err = system.Start(ctx, program, dir, false); err != nil {
		return errors.Join(err, p.disk.Unmount())
	}
	return nil
}

// close cleans up after the context of startKubernetes has ended.
func (p *controlPlane) close() error {
	p.running.Wait()
	p.server.Kill()
	return p.disk.Unmount()
}

// startKubernetes returns when the controllers are at work. They run until ctx ends.
func (p *controlPlane) startKubernetes(ctx context.Context, release harness.KubeRelease, programs string) error {
	a := &apiServer{release: release, programs: programs, dir: filepath.Join(p.server.Dir, "kubernetes"), token: rand.Text()}
	p.api = a
	args, err := a.configure(p.server)
	if err != nil {
		return err
	}
	starting, abort := context.WithTimeout(ctx, patience)
	defer abort()
	start := func(program string, args ...string) {
		p.running.Go(func() {
			err := errors.Join(fmt.Errorf("%s has exited", program), a.run(ctx, "", program, args...))
			p.exited.CompareAndSwap(nil, &err)
			abort()
		})
	}
	// The endpoint reconciler renews a lease. It refuses a loopback address; nothing connects to this one.
	start("kube-apiserver", append(args, "--endpoint-reconciler-type=lease", "--advertise-address=192.0.2.1", "--etcd-compaction-interval=0")...)
	if err := a.connect(starting); err != nil {
		return errors.Join(err, p.failure())
	}
	kubeconfig := "--kubeconfig=" + a.path("kubeconfig")
	elect := fmt.Sprint("--leader-elect=", p.elects())
	start("kube-scheduler", kubeconfig, elect, "--secure-port=0")
	start("kube-controller-manager", kubeconfig, elect, "--secure-port=0", "--flex-volume-plugin-dir="+a.path("plugins"),
		"--service-account-private-key-file="+a.path("accounts.key"))
	awaited := []string{"/api/v1/namespaces/kube-node-lease/serviceaccounts/default"}
	if p.elects() {
		awaited = append(awaited, leasesIn("kube-system")+"/kube-scheduler")
	}
	for _, path := range awaited {
		if err := retry(starting, func() error { _, err := a.call(starting, http.MethodGet, path, ""); return err }); err != nil {
			return errors.Join(err, p.failure())
		}
	}
	return p.startHeartbeats(ctx)
}

// elects reports whether k3s would turn on leader election. It does, except on its own SQLite.
func (p *controlPlane) elects() bool { return p.name != "kine" }

func leasesIn(namespace string) string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"
}

// leaseRenewal is a patch that needs a microTime.
const leaseRenewal = `{"spec": {"holderIdentity": "edge", "leaseDurationSeconds": 40, "renewTime": %q}}`

func microTime() string { return time.Now().UTC().Format("2006-01-02T15:04:05.000000Z") }

// startHeartbeats sends the writes of the parts of k3s that do not run: the kubelet, the cloud controller and its own controllers.
func (p *controlPlane) startHeartbeats(ctx context.Context) error {
	const status = `{"status": {"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": %q}]}}`
	for _, h := range []struct {
		collection, name, subresource, patch string
		every                                time.Duration
	}{
		{nodesPath, "edge", "/status", status, 5 * time.Minute},
		{leasesIn("kube-node-lease"), "edge", "", leaseRenewal, 10 * time.Second},
		{leasesIn("kube-system"), "k3s-cloud-controller-manager", "", leaseRenewal, 2 * time.Second},
		{leasesIn("kube-system"), "k3s", "", leaseRenewal, 2 * time.Second},
	} {
		if h.collection == leasesIn("kube-system") && !p.elects() {
			continue
		}
		if err := p.api.create(ctx, h.collection, h.name); err != nil {
			return err
		}
		p.running.Go(func() {
			for ; ctx.Err() == nil; systems.Sleep(ctx, h.every) {
				patch := fmt.Sprintf(h.patch, microTime())
				if _, err := p.api.call(ctx, http.MethodPatch, h.collection+"/"+h.name+h.subresource, patch); err != nil {
					p.missed.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	return nil
}

// failure returns an error unless the control plane has been healthy all the time.
func (p *controlPlane) failure() error {
	for _, err := range []*error{p.exited.Load(), p.missed.Load()} {
		if err != nil {
			return *err
		}
	}
	return nil
}

// revision returns the datastore's revision, and compacts up to it if asked to.
func (p *controlPlane) revision(ctx context.Context, compact bool) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := p.server.Client()
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	now, err := c.Get(ctx, "/registry/health")
	if err != nil {
		return 0, err
	}
	if compact {
		_, err = c.Compact(ctx, now.Header.Revision)
	}
	return now.Header.Revision, err
}
