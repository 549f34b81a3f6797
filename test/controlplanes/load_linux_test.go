package controlplanes

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

const configMaps = "/api/v1/namespaces/default/configmaps"

type object struct {
	Metadata struct{ Name, ResourceVersion string }
	Items    []object
}

func (r *rig) tls(ca, client string) *tls.Config {
	dir := r.dir + "/cp1" + pki
	config, err := listen.ClientConfig(listen.TLSFiles{TrustedCAFile: dir + ca, CertFile: dir + client + ".crt", KeyFile: dir + client + ".key"})
	testaid.Must(r.t, err)
	return config
}

func (r *rig) apiClient() *http.Client {
	r.host(`cd cp1` + pki + `; field() { sed -n "s/.*client-$1-data: //p" ../super-admin.conf | base64 -d; }
		[ -e admin.key ] || { field certificate >admin.crt; field key >admin.key; }`)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: r.tls("ca.crt", "admin")}, Timeout: 3 * time.Second}
}

func (n *node) request(c *http.Client, method, body string) (o object, _ error) {
	req, err := http.NewRequest(method, "https://"+n.address+":6443"+configMaps, strings.NewReader(body))
	if err != nil {
		return o, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return o, err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		return o, fmt.Errorf("%s: %s", n.name, resp.Status)
	}
	return o, json.NewDecoder(resp.Body).Decode(&o)
}

func (r *rig) awaitAPIs() {
	c := r.apiClient()
	for _, n := range r.nodes {
		harness.Eventually(r.t, n.name+" accepts a write", func() bool {
			_, err := n.request(c, http.MethodPost, `{"metadata": {"generateName": "up-"}}`)
			return err == nil
		})
		// The balancer has no health check, and a kube-apiserver refuses admin.conf until it has loaded the roles.
		harness.Eventually(r.t, n.name+" is ready", func() bool {
			resp, err := c.Get("https://" + n.address + ":6443/readyz")
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			return resp.StatusCode == http.StatusOK
		})
	}
}

// client returns a client of the node's etcd or keelson.
func (n *node) client(store string) *clientv3.Client {
	redial := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: poll, Multiplier: 1, MaxDelay: poll}, MinConnectTimeout: time.Second})
	config := clientv3.Config{Endpoints: []string{"unix://" + n.root + "/run/keelson/keelson.sock"}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{redial}}
	if store == "etcd" {
		config.Endpoints, config.TLS = []string{"https://" + n.address + ":2379"}, n.tls("etcd/ca.crt", "apiserver-etcd-client")
	}
	c, err := clientv3.New(config)
	testaid.Must(n.t, err)
	return c
}

// load writes through every API server, and directly to every etcd and keelson. If the wrong
// datastore acknowledged a write, the right one lacks it.
type load struct {
	*rig
	api    *http.Client
	paused atomic.Bool

	mu      sync.Mutex
	written map[string]map[string]string // mu; by "API" or "store", the revision of each name
	last    map[string]time.Time         // mu
	pause   map[string]time.Duration     // mu; the longest since the last check
}

func (r *rig) startLoad() *load {
	l := &load{
		rig: r, api: r.apiClient(),
		written: map[string]map[string]string{"API": {}, "store": {}}, last: map[string]time.Time{}, pause: map[string]time.Duration{},
	}
	l.add(r.nodes...)
	return l
}

// add writes through these nodes, at their present addresses, until the test ends.
func (l *load) add(nodes ...*node) {
	var writers sync.WaitGroup
	l.t.Cleanup(writers.Wait)
	for _, n := range nodes {
		n := &node{rig: l.rig, name: fmt.Sprint(n.name, "-", l.boots), address: n.address, root: n.root}
		writers.Go(func() {
			l.repeat("API", n.name, func(name string) (string, error) {
				o, err := n.request(l.api, http.MethodPost, `{"metadata": {"name": "`+name+`"}}`)
				return o.Metadata.ResourceVersion, err
			})
		})
		for _, store := range []string{"etcd", "keelson"} {
			c := n.client(store)
			writers.Go(func() {
				defer c.Close()
				l.repeat("store", "/load/"+store+n.name, func(key string) (string, error) {
					ctx, cancel := context.WithTimeout(l.t.Context(), time.Second)
					defer cancel()
					put, err := c.Put(ctx, key, "")
					if err != nil {
						return "", err
					}
					return fmt.Sprint(put.Header.Revision), nil
				})
			})
		}
	}
}

func (l *load) repeat(via, prefix string, write func(name string) (revision string, _ error)) {
	pace := time.Tick(3 * poll)
	for i := 0; l.t.Context().Err() == nil; i++ {
		<-pace
		if l.paused.Load() {
			continue
		}
		name := fmt.Sprint(prefix, "-", i)
		revision, err := write(name)
		if err != nil {
			continue
		}
		l.mu.Lock()
		if last, ok := l.last[via]; ok {
			l.pause[via] = max(l.pause[via], time.Since(last).Round(poll))
		}
		l.written[via][name], l.last[via] = revision, time.Now()
		l.mu.Unlock()
	}
}

// check checks that all nodes run only this datastore, and have every acknowledged write at its revision.
func (l *load) check(store string) {
	t := l.t
	t.Helper()
	l.awaitAPIs()
	l.mu.Lock()
	want := maps.Clone(l.written["API"])
	maps.Copy(want, l.written["store"])
	t.Logf("on %s with %d writes; longest pause: %v", store, len(want), l.pause)
	clear(l.pause)
	l.mu.Unlock()
	var revision int64
	var first []string
	for _, n := range l.nodes {
		if runs := n.stores(); runs != store {
			t.Fatalf("%s runs %q, want %s", n.name, runs, store)
		}
		got := map[string]string{}
		harness.Eventually(t, n.name+" lists", func() bool {
			list, err := n.request(l.api, http.MethodGet, "")
			for _, o := range list.Items {
				got[o.Metadata.Name] = o.Metadata.ResourceVersion
			}
			return err == nil
		})
		c := n.client(store)
		keys, err := c.Get(t.Context(), "/", clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithRev(revision))
		_ = c.Close()
		testaid.Must(t, err)
		var all []string
		for _, kv := range keys.Kvs {
			got[string(kv.Key)] = fmt.Sprint(kv.ModRevision)
			all = append(all, fmt.Sprint(string(kv.Key), "@", kv.ModRevision))
		}
		if first == nil {
			first, revision = all, keys.Header.Revision
		} else if !slices.Equal(all, first) {
			t.Fatalf("%s differs from the first node at revision %d", n.name, revision)
		}
		for name, version := range want {
			if got[name] != version {
				t.Fatalf("%s has %s at revision %q, but %s was acknowledged", n.name, name, got[name], version)
			}
		}
	}
}

// stores names the datastores that run on the node.
func (n *node) stores() string {
	return strings.Join(regexp.MustCompile("etcd|keelson").FindAllString(n.run("ls /run/running"), -1), " and ")
}
