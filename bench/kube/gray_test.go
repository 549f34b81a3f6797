package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestControllerKeepsLease runs kube-apiserver and the controller manager on a healthy node, with their default
// timeouts, while another node half works. The controller manager exits if it cannot renew its lease for 10 s.
func TestControllerKeepsLease(t *testing.T) {
	tier.Scheduled(t, "gray")
	faults := []systems.Fault{systems.SlowLeader(4)} // with 3 s, renewals succeed even if that node keeps leading
	for _, name := range []string{"follower", "mtu"} {
		fault, err := systems.FindFault(name)
		if err != nil {
			t.Fatal(err)
		}
		faults = append(faults, fault)
	}
	for _, fault := range faults {
		t.Run(fault.Name, func(t *testing.T) {
			server := startCluster(t, fault)
			ctx, api := startOnHealthyNode(t, server, true)
			must(t, api.awaitRenewal(ctx))

			must(t, fault.PlaceLeader(ctx, server)) // the start of Kubernetes may have caused an election
			stop, err := workload.Trickle(ctx, server, fault)
			must(t, err)
			defer stop()
			err = fault.Play(ctx, server, time.Minute)
			must(t, errors.Join(context.Cause(ctx), err))
			must(t, api.awaitRenewal(ctx))
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startCluster starts three nodes on which fault can be played.
func startCluster(t *testing.T, fault systems.Fault) *systems.Server {
	found, err := systems.Find([]string{"keelson-cluster"})
	must(t, err)
	server, err := fault.Start(t.Context(), found[0], harness.KeelsonBinary(t), harness.TempDir(t))
	must(t, err)
	t.Cleanup(server.Kill)
	return server
}

// startOnHealthyNode returns a context that ends when a program of Kubernetes exits.
func startOnHealthyNode(t *testing.T, server *systems.Server, controllers bool) (context.Context, *apiServer) {
	release, err := harness.Kube()
	if err != nil {
		t.Fatal(err)
	}
	a := &apiServer{release: release, dir: filepath.Join(server.Dir, "kubernetes"), token: rand.Text()}
	args, err := a.configure(server)
	if err != nil {
		t.Fatal(err)
	}
	if server.Nodes > 0 { // on a shared database, it uses all servers
		healthy, _ := server.NodeURLs(server.Nodes - 1)
		args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--etcd-servers=") })
		args = append(args, "--etcd-servers="+healthy)
	}
	ctx, exited := context.WithCancelCause(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	start := func(program string, args ...string) {
		harness.Tool(t, program) // a build must not count as a slow start
		running.Go(func() { exited(errors.Join(fmt.Errorf("%s has exited", program), a.run(ctx, "", program, args...))) })
	}
	start("kube-apiserver", args...)
	starting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := a.connect(starting); err != nil {
		t.Fatal(errors.Join(context.Cause(ctx), err))
	}
	if controllers {
		start("kube-controller-manager", "--kubeconfig="+a.path("kubeconfig"), "--secure-port=0",
			"--flex-volume-plugin-dir="+a.path("plugins"))
	}
	return ctx, a
}

// awaitRenewal waits until the controller manager writes its lease again.
func (a *apiServer) awaitRenewal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var first int64
	err := retry(ctx, func() error {
		lease, err := a.call(ctx, http.MethodGet, leasesIn("kube-system")+"/kube-controller-manager", "")
		first = cmp.Or(first, lease.Metadata.ResourceVersion)
		if err == nil && lease.Metadata.ResourceVersion == first {
			return errors.New("the lease is not renewed")
		}
		return err
	})
	return errors.Join(context.Cause(ctx), err)
}
