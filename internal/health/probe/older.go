package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// askOlder gathers the facts of an older keelson, etcd or kine from etcd's API and /metrics.
// Such a server cannot ask its peers.
func askOlder(ctx context.Context, c remote.Config) (*health.Report, error) {
	deadline, _ := ctx.Deadline()
	c.DialTimeout = max(time.Until(deadline)/3, time.Millisecond) // of each step: connection, leader, login
	client, leader, err := remote.Connect(ctx, c, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // it has only read
	endpoint := c.Endpoints[0]
	s, err := client.Status(ctx, endpoint)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", endpoint, err)
	}
	r := &health.Report{Time: time.Now().UTC(), ClusterID: health.FormatID(s.Header.GetClusterId()), Via: health.FormatID(s.Header.GetMemberId())}
	if list, err := client.MemberList(ctx, clientv3.WithSerializable()); err == nil && s.Header.GetMemberId() != 0 { // kine has no members
		for _, m := range list.Members {
			if m.ID == 0 { // etcd's grpc-proxy lists itself
				r.Problems = []health.Problem{health.CodeProxy.Unchecked(endpoint+" is a proxy that hides the members.",
					"Set --endpoints to the client URL of a server.")}
				continue
			}
			r.Nodes = append(r.Nodes, health.Member(m))
		}
	}
	if r.Node(r.Via) == nil {
		r.Nodes = append(r.Nodes, health.Node{ID: r.Via, Name: endpoint})
	}
	self := r.Node(r.Via)
	if len(r.Nodes) > 1 || len(self.PeerURLs) > 0 {
		r.Datastore = health.Cluster
	} else {
		self.Role = ""
	}
	self.ReadStatus((*pb.StatusResponse)(s))
	self.TimeRead(ctx, func(ctx context.Context) error {
		if !leader {
			return remote.ErrNoLeader
		}
		return remote.Confirm(ctx, client)
	})
	if metrics, err := fetchMetrics(ctx, c, endpoint); err == nil { // without them, less is known
		self.ReadMetrics(metrics)
		metrics.Each("etcd_network_active_peers", func(labels map[string]string, active float64) {
			if n := r.Node(labels["Remote"]); n != nil && n != self && active == 0 {
				n.State, n.Error = health.Down, "it has no connection to "+self.Label()
			}
		})
	}
	return r, nil
}

// askMembers asks the members that nobody has reported on, at the URLs that they advertise.
// The password is only for addresses that the user gave.
func askMembers(ctx context.Context, c remote.Config, r *health.Report) {
	c.User, c.Password = "", ""
	advertised := make(map[string]int)
	for _, n := range r.Nodes {
		for _, url := range n.ClientURLs {
			advertised[url]++
		}
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.State == health.Unknown {
			// Several machines may advertise the same localhost or socket.
			urls := slices.DeleteFunc(slices.Clone(n.ClientURLs), func(url string) bool { return advertised[url] > 1 })
			asking.Go(func() { askMember(ctx, c, n, urls) })
		}
	}
}

// askMember leaves a member's state unknown if it fails: its client URL may be unreachable from here.
func askMember(ctx context.Context, c remote.Config, n *health.Node, urls []string) {
	if n.Name == "" {
		n.State, n.Error = health.Down, "it has never started"
		return
	}
	n.Error = "it advertises no client URL that is unique in the cluster"
	for _, url := range urls {
		switch r, err := ask(ctx, c, url); {
		case errors.Is(err, ErrLogin):
			n.Error = "it requires a login, and the password is sent only to --endpoints"
		case err != nil:
			n.Error = strings.TrimSuffix(err.Error(), "?")
		case r.Via != n.ID:
			n.Error = "another server answers at " + url
		default:
			*n = *r.Node(r.Via)
			return
		}
	}
}

// IsKeelson reports whether keelson, of any release, answers at endpoint. It sends no password.
func IsKeelson(ctx context.Context, c remote.Config, endpoint string) bool {
	metrics, _ := fetchMetrics(ctx, c, endpoint) // the endpoint may serve only gRPC
	for name := range metrics {
		if strings.HasPrefix(name, "keelson_") {
			return true
		}
	}
	c.Endpoints, c.User, c.Password = []string{endpoint}, "", ""
	_, err := askForReport(health.WithoutWitness(ctx), c)
	return err == nil || refusal(err) != nil // etcd lacks the method, whoever calls it
}

// Series returns the ID of a server's backups. It is empty for etcd, and for a server that has none or does not tell.
func Series(ctx context.Context, c remote.Config) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	r, err := askForReport(health.WithoutWitness(ctx), c)
	if err != nil || r.Node(r.Via).Origin == nil {
		return ""
	}
	return r.Node(r.Via).Origin.Series
}

// maxMetricsBytes limits the response to a request for metrics.
const maxMetricsBytes = 8 << 20

// fetchMetrics returns /metrics of a client URL.
func fetchMetrics(ctx context.Context, c remote.Config, endpoint string) (health.Metrics, error) {
	tlsConfig, err := c.TLS()
	if err != nil {
		return nil, err
	}
	dialer := &lookup.Dialer{From: c.Host}
	transport := &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true, DialContext: dialer.DialContext}
	scheme, address, _ := strings.Cut(endpoint, ":")
	address = strings.TrimPrefix(address, "//")
	host := strings.TrimSuffix(address, "/")
	switch scheme {
	case "http", "https":
	case "unix", "unixs":
		host = "localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", address)
		}
	default:
		host = endpoint
	}
	base := "http://"
	if scheme == "https" || scheme == "unixs" || scheme != "http" && tlsConfig != nil {
		base = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+host+"/metrics", http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req) // which follows no redirects
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if why := resp.Header.Get(health.WaitingHeader); why != "" {
		return nil, fmt.Errorf("%s %w: %s", endpoint, errWaiting, why)
	}
	if why := resp.Header.Get(health.StartingHeader); why != "" {
		return nil, fmt.Errorf("%s %w: %s", endpoint, errStarting, why)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(io.LimitReader(resp.Body, maxMetricsBytes))
}
