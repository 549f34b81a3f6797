package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/snapshot/remote"
	"github.com/keelson-io/keelson/pkg/web"
)

// healthTimeout is how long a member may take to answer before the page shows it as down.
const healthTimeout = 3 * time.Second

// nodeState is the result of probing one address.
type nodeState struct {
	web.Node
	id      uint64       // 0 if it is unknown
	members []*pb.Member // as this node knows them
}

// Nodes implements web.Place. It asks the given endpoints, and then the members that are
// not among them.
func (s *webSource) Nodes(ctx context.Context) []web.Node {
	endpoints := strings.Split(s.reader.location.Address, ",")
	given := make([]nodeState, len(endpoints))
	var asking sync.WaitGroup
	for i, endpoint := range endpoints {
		asking.Go(func() { given[i] = probeNode(ctx, s.flags.access.Config, endpoint) })
	}
	asking.Wait()
	if i := slices.IndexFunc(given, func(n nodeState) bool { return n.members != nil }); i >= 0 {
		s.members.Store(&given[i].members)
	}
	var members []*pb.Member
	if known := s.members.Load(); known != nil { // the last list stays valid while nobody answers
		members = *known
	}
	nodes := make([]web.Node, len(members))
	for i, m := range members {
		at := slices.IndexFunc(given, func(n nodeState) bool { return n.id == m.ID })
		if at < 0 {
			at = slices.IndexFunc(given, func(n nodeState) bool { return n.id == 0 && slices.Contains(m.ClientURLs, n.Endpoint) })
		}
		switch {
		case at >= 0:
			nodes[i] = given[at].Node
			given = slices.Delete(given, at, at+1)
		case len(members) > 1:
			asking.Go(func() { nodes[i] = probeMember(ctx, s.flags.access.Config, m, members) })
		default: // a single server that is down at the given address
			nodes, members = nil, nil
		}
	}
	asking.Wait()
	for i, m := range members {
		nodes[i].Name = cmp.Or(m.Name, fmt.Sprintf("%x", m.ID))
	}
	slices.SortStableFunc(nodes, func(a, b web.Node) int { return cmp.Compare(a.Name, b.Name) })
	var others []web.Node // kine, the servers of a shared database, or further addresses of members
	for _, n := range given {
		n.Uncounted = len(members) > 1
		others = append(others, n.Node)
	}
	return slices.Concat(nodes, others)
}

// probeMember asks a member at the addresses that it advertises. The password is only for
// addresses that the user gave.
func probeMember(ctx context.Context, c remote.Config, m *pb.Member, members []*pb.Member) web.Node {
	c.User, c.Password = "", ""
	urls := slices.DeleteFunc(slices.Clone(m.ClientURLs), func(url string) bool { // such as localhost on each machine
		return slices.ContainsFunc(members, func(other *pb.Member) bool { return other != m && slices.Contains(other.ClientURLs, url) })
	})
	node := web.Node{Down: true, Problems: []string{"it cannot be asked: it has never started, or advertises no client URL that is unique in the cluster"}}
	for _, url := range urls {
		n := probeNode(ctx, c, url)
		if n.id != 0 && n.id != m.ID {
			n.Node = web.Node{Endpoint: url, Down: true, Problems: []string{"another server answers at " + url}}
		}
		if node = n.Node; !node.Down {
			break
		}
	}
	return node
}

func probeNode(ctx context.Context, c remote.Config, endpoint string) (n nodeState) {
	c.Endpoints, c.DialTimeout, n.Endpoint = []string{endpoint}, healthTimeout, endpoint
	client, leader, err := remote.Connect(ctx, c, 0)
	switch {
	case errors.Is(err, rpctypes.ErrUserEmpty): // it has a leader, and tells no more without a login
		return n
	case err != nil:
		n.Down, n.Problems = !errors.Is(err, remote.ErrNoLeader), []string{err.Error()}
		return n
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	if err := errors.Join(n.read(ctx, client, leader), client.Close()); err != nil {
		n.Problems = append(n.Problems, err.Error())
	}
	if metrics, err := fetchMetrics(ctx, c, endpoint); err == nil { // without them, the page says "unknown"
		n.readMetrics(metrics)
	}
	return n
}

// maxMetricsBytes limits the response to a request for metrics.
const maxMetricsBytes = 8 << 20

// fetchMetrics returns /metrics of a client URL. etcd's API has neither keelson's version nor
// its backups.
func fetchMetrics(ctx context.Context, c remote.Config, endpoint string) ([]byte, error) {
	tlsConfig, err := c.TLS()
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	scheme, address, _ := strings.Cut(endpoint, ":")
	address = strings.TrimPrefix(address, "//")
	host := strings.TrimSuffix(address, "/")
	switch scheme {
	case "http", "https":
	case "unix", "unixs":
		host = "localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", address)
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
	return io.ReadAll(io.LimitReader(resp.Body, maxMetricsBytes))
}

var (
	releaseMetric = regexp.MustCompile(`(?m)^keelson_build_info\{.*\bversion="([^"]*)"`)
	backupMetric  = regexp.MustCompile(`(?m)^keelson_backup_last_success_timestamp_seconds (\S+)$`)
)

func (n *nodeState) readMetrics(metrics []byte) {
	if found := releaseMetric.FindSubmatch(metrics); found != nil {
		n.Release = string(found[1])
	}
	if found := backupMetric.FindSubmatch(metrics); found != nil {
		n.BackupsScheduled = true
		if seconds, err := strconv.ParseFloat(string(found[1]), 64); err == nil && seconds > 0 {
			n.LastBackup = time.Unix(int64(seconds), 0)
		}
	}
}

func (n *nodeState) read(ctx context.Context, client *clientv3.Client, leader bool) error {
	if list, err := client.MemberList(ctx, clientv3.WithSerializable()); err == nil && list.Header.GetMemberId() != 0 { // kine has no members
		n.id, n.members = list.Header.MemberId, list.Members
		if i := slices.IndexFunc(n.members, func(m *pb.Member) bool { return m.ID == n.id }); i >= 0 {
			n.Name = n.members[i].Name
		}
	}
	status, err := client.Status(ctx, n.Endpoint)
	if err != nil {
		return err
	}
	n.Version, n.Size, n.InUse, n.Quota = status.Version, status.DbSize, status.DbSizeInUse, status.DbSizeQuota
	n.Problems = slices.DeleteFunc(status.Errors, func(text string) bool { return text == rpctypes.ErrNoLeader.Error() })
	n.Leader = status.Leader != 0 && status.Leader == status.Header.MemberId
	switch {
	case status.IsLearner: // it serves no linearizable reads
		return nil
	case !leader:
		return remote.ErrNoLeader
	}
	began := time.Now()
	if err := remote.Confirm(ctx, client); err != nil {
		return err
	}
	n.Answers = time.Since(began).Round(10 * time.Microsecond)
	return nil
}
