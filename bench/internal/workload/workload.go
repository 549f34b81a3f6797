// Package workload has the requests that the servers get. All go through the official
// client, clientv3, in a process separate from the servers.
//
// A workload runs in windows. In a closed workload, each client sends its next request
// when the previous one is answered: the result is the throughput. A paced workload sends
// at a fixed rate and measures from the moment when a request was due, so that a stalled
// server cannot hide the requests that it delayed: the results are latency and CPU time.
//
// Every workload checks the answers; a wrong answer or an error ends the workload on that
// system.
package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Spec describes a workload.
type Spec struct {
	Name     string
	Doc      string
	Unit     string // what one operation is
	Clients  int
	Watchers int
	Rate     int  // operations per second if it is paced
	Data     Data // what the server holds before the workload
	// Shared: it changes nothing, so the next workload with the same data can use the
	// same servers.
	Shared bool
	// Fresh: every round has a server with a fresh copy of the data.
	Fresh bool
	// Restart: every round restarts the server, and the start is measured, too.
	Restart bool
	// Parallel: the systems run at the same time, since only bytes and memory matter.
	Parallel bool
	// Idle: its window is a period without requests, after which memory is measured again.
	Idle bool
	// Nodes: it stops and starts nodes, so it needs a cluster.
	Nodes  bool
	Scale  float64 // length of its windows relative to others; 0: the same
	Rounds int     // the most rounds; 0: as the command line says
	// Limit is how long a system may delay the workload beyond its window before it has
	// given up; 0: the default.
	Limit time.Duration
	// Beyond is roughly how much longer than its window a turn takes.
	Beyond time.Duration

	open func(ctx context.Context, env *Env) (Runner, error)
}

// Runner is a workload connected to one server.
type Runner interface {
	// Prepare does the unmeasured work before a window.
	Prepare(ctx context.Context) error
	// Run sends requests for about d.
	Run(ctx context.Context, d time.Duration) (Measured, error)
	// Check runs after the last window and checks that the server holds what was written.
	Check(ctx context.Context) error
}

// Measured has the clients' measurements of one window.
type Measured struct {
	Ops       int
	Elapsed   time.Duration
	Latencies []time.Duration
	Extra     map[string]float64 // additional figures, by name
}

// Env is how a workload reaches its server.
type Env struct {
	Spec
	Dial func() (*clientv3.Client, error)
	Bulk bool // the server accepts transactions with many puts
	// Loaders is the number of clients that load data without Bulk.
	Loaders int
	// Forgets: the server answers without storing anything, so its final content is not
	// checked.
	Forgets bool
	Nodes   Nodes // of a cluster
	// CPU returns the CPU time that the server and this process have used so far.
	CPU func() (server, client time.Duration)

	clients []*clientv3.Client
}

// Nodes controls the nodes of a cluster by their numbers.
type Nodes interface {
	// Processes returns the number of nodes.
	Processes() int
	// NodeURLs returns the URLs at which clients and other nodes reach node i.
	NodeURLs(i int) (client, peer string)
	// NodeClient connects to some of the nodes.
	NodeClient(nodes ...int) (*clientv3.Client, error)
	// KillNode ends node i as kill -9 does. EmptyNode deletes its data afterwards.
	KillNode(i int) error
	EmptyNode(i int) error
	// StartNode starts the node again and waits until it answers a linearizable read.
	StartNode(ctx context.Context, i int) error
}

// clientsPerConnection is the proportion in the benchmarks of etcd's documentation.
const clientsPerConnection = 10

// Open connects the workload to a server.
func (s Spec) Open(ctx context.Context, env *Env) (Runner, error) {
	env.Spec = s
	return s.open(ctx, env)
}

// client returns the connection that client i uses.
func (e *Env) client(i int) *clientv3.Client { return e.clients[i%len(e.clients)] }

// connect opens the connections for n clients.
func (e *Env) connect(n int) error {
	for len(e.clients) < max(1, (n+clientsPerConnection-1)/clientsPerConnection) {
		c, err := e.Dial()
		if err != nil {
			return err
		}
		e.clients = append(e.clients, c)
	}
	return nil
}

// Close closes the connections.
func (e *Env) Close() {
	for _, c := range e.clients {
		_ = c.Close()
	}
	e.clients = nil
}

// ErrGaveUp ends a workload that a system does not finish in time.
var ErrGaveUp = errors.New("gave up")

// Unsupported returns whether err means that the server does not support the request.
func Unsupported(err error) bool {
	for e := err; e != nil; e = errors.Unwrap(e) {
		if status.Code(e) == codes.Unimplemented {
			return true
		}
	}
	return err != nil && strings.Contains(err.Error(), "not supported")
}

// count returns how many keys have the prefix.
func (e *Env) count(ctx context.Context, prefix string) (int, error) {
	resp, err := e.client(0).Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(resp.Count), nil
}

func (e *Env) expectCount(ctx context.Context, prefix string, want int) error {
	n, err := e.count(ctx, prefix)
	if err == nil && n != want {
		err = fmt.Errorf("%d keys begin with %s; there should be %d", n, prefix, want)
	}
	return err
}
