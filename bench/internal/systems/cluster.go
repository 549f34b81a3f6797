package systems

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A cluster is three processes on this machine, each with its own loopback addresses and
// its own directory on the same disk.

// node is a member of a cluster.
type node struct {
	name         string
	client, peer string // URLs
	listen       string // the URL to which peer leads
	initial      string // the value of --initial-cluster
	state        string // the value of --initial-cluster-state
}

const clusterNodes = 3

// These are etcd's defaults, set explicitly so that both systems use the same.
const (
	heartbeat = "100"
	election  = "1000"
)

// onClusters lists the workloads for clusters.
var onClusters = []string{
	"get1", "get200", "sget200", "list", "list-pages", "list-stream", "put1", "put200", "create200", "update1", "update200", "watch100",
	"start@20k", "failover", "catch-up", "rest",
	"cold-get200", "cold-list", "cold-pages", "cold-lists", "cold-watch", "cold-start",
}

var clusters = []System{
	{
		Name: "etcd-cluster", Bulk: true, Pprof: true, program: "etcd", Nodes: clusterNodes, port: 2379, only: onClusters,
		Doc:  "three etcds " + EtcdVersion + ", heartbeat " + heartbeat + " ms, election timeout " + election + " ms; all figures are sums",
		args: clusterArgs,
	},
	{
		Name: "keelson-cluster", Base: "etcd-cluster", Bulk: true, Pprof: true, program: "keelson", Nodes: clusterNodes, port: 12379, only: onClusters,
		Doc:  "three keelson nodes on SQLite, the same flags; all figures are sums",
		args: clusterArgs,
	},
}

func clusterArgs(p place) []string {
	n := p.node
	return []string{
		"--name", n.name, "--data-dir", p.data,
		"--listen-client-urls", n.client, "--advertise-client-urls", n.client,
		"--listen-peer-urls", n.listen, "--initial-advertise-peer-urls", n.peer,
		"--initial-cluster", n.initial, "--initial-cluster-state", n.state,
		"--heartbeat-interval", heartbeat, "--election-timeout", election,
		"--quota-backend-bytes", fmt.Sprint(quota),
	}
}

// nodePlaces returns the places of a cluster's nodes. Their addresses depend on the id of
// this process, so that two runs do not collide.
func (s *Server) nodePlaces(data string, networks []namespace) (places []place, _ error) {
	pid := os.Getpid()
	network := fmt.Sprintf("127.%d.%d.", 64+pid>>8&63, pid&255)
	var initial []string
	for i := range s.Nodes {
		n := &node{
			name: fmt.Sprint("n", i), state: "new",
			client: fmt.Sprintf("http://%s%d:%d", network, i+1, s.port),
			peer:   fmt.Sprintf("http://%s%d:%d", network, i+1, s.port+1),
		}
		if s.isolated {
			n.client, n.peer = "unix://"+filepath.Join(s.Dir, n.name+".sock"), "http://"+isolatedAddress(i)+":2380"
		}
		n.listen = n.peer
		if s.delay > 0 {
			near, err := s.addProxy("127.0.0.1:0", strings.TrimPrefix(n.listen, "http://"), s.delay/2, s.delay/2)
			if err != nil {
				return nil, err
			}
			n.peer = "http://" + near
		}
		initial = append(initial, n.name+"="+n.peer)
		places = append(places, place{data: filepath.Join(data, n.name), node: n, network: networks[i]})
	}
	for _, p := range places {
		p.node.initial = strings.Join(initial, ",")
	}
	return places, nil
}

// NodeClient opens a connection to some nodes of a cluster.
func (s *Server) NodeClient(nodes ...int) (*clientv3.Client, error) {
	var some []*process
	for _, i := range nodes {
		some = append(some, s.processes[i])
	}
	return client(some...)
}

// NodeURLs returns the URLs at which clients and other nodes reach node i.
func (s *Server) NodeURLs(i int) (client, peer string) {
	n := s.places[i].node
	return n.client, n.peer
}

// KillNode ends node i with SIGKILL.
func (s *Server) KillNode(i int) error { return s.endNode(i, syscall.SIGKILL) }

func (s *Server) endNode(i int, signal syscall.Signal) error {
	p := s.processes[i]
	u, err := ReadUsage(p.cmd.Process.Pid)
	if err != nil {
		return err
	}
	p.killed.Store(true)
	s.gone.CPU += u.CPU
	s.gone.Written += u.Written
	s.gone.Read += u.Read
	err = p.cmd.Process.Signal(signal)
	<-p.done
	return err
}

// EmptyNode deletes the data of node i, which is stopped: it will join the cluster as a
// new member.
func (s *Server) EmptyNode(i int) error {
	s.places[i].node.state = "existing"
	return os.RemoveAll(s.places[i].data)
}

// StartNode starts the stopped node i and waits until it answers a linearizable read.
func (s *Server) StartNode(ctx context.Context, i int) error {
	p, err := s.startProcess(s.places[i])
	if err != nil {
		return err
	}
	s.replacing.Lock()
	s.processes[i] = p
	s.replacing.Unlock()
	return p.waitReady(ctx)
}
