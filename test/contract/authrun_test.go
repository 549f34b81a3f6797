package contract

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/test/harness"
)

func simpleTokens(e *env) {
	first := e.tokens["u"]
	if !regexp.MustCompile(`^[a-zA-Z]{16}\.[0-9]+$`).MatchString(first) {
		e.Errorf("a token is %q", first)
	}
	e.transcript("- login u u")
	equal(e, "the second login has the token of the first", e.tokens["u"] == first, false)
	e.tokens["first"] = first
	e.transcript(`
		first get a → none
		u get a → none
	`)
}

func endOfTokens(e *env) {
	for range 4 { // together longer than the life of an unused token
		time.Sleep(time.Second)
		e.transcript(`
			u get z → PD permission denied
			root get a → none
		`)
	}
	e.transcript(`
		root ungrant u r
		u get a → PD permission denied
		root grant u r
		u get a → none
		root passwd u u
		u get a → UA invalid auth token
		- login u u
		root deluser u
		u get a → UA invalid auth token
		root disable
		- enable
		root get a → UA invalid auth token
		- login root r
	`)
	time.Sleep(4 * time.Second) // etcd checks once a second
	e.transcript(`
		root get a → UA invalid auth token
		- login root r
		root put a 1
	`)
	time.Sleep(300 * time.Millisecond) // a restarted etcd repeats the logins of its last moment
	e.srv.Restart()
	e.transcript(`
		# An etcd answers this when it has caught up with its log.
		- status
		root get a → UA invalid auth token
	`)
}

func futureToken(e *env) {
	for token, waits := range map[string]bool{"abcdefghijklmnop.999999": true, "abcdefghijklmnop.1": false, "x": false, "": false, "a.b.c": false, "a.-1": false} {
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(e.ctx, "token", token), 500*time.Millisecond)
		begun := time.Now()
		_, err := e.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")})
		took := time.Since(begun)
		cancel()
		if !waits {
			e.fails(token, err, codes.Unauthenticated, "etcdserver: invalid auth token")
		} else if err == nil || took < 400*time.Millisecond {
			e.Errorf("%s: %v after %v", token, err, took)
		}
	}
}

func jwtClaims(e *env) {
	for i, c := range []struct{ claims, read, write string }{
		{`{"username":"u","revision":7}`, "none", "ok"},
		{`{"username":"u","revision":7,"exp":1}`, "UA invalid auth token", "UA invalid auth token"},
		{`{"revision":7}`, "UA invalid auth token", "UA invalid auth token"},
		{`{"username":"u"}`, "UA invalid auth token", "UA invalid auth token"},
		{`{"username":"u","revision":0}`, "IA user name is empty", "IA user name is empty"},
		{`{"username":"u","revision":9}`, "IA revision of auth store is old", "ok"},
	} {
		name := fmt.Sprint("claims", i)
		e.tokens[name] = signed(c.claims)
		e.transcript(name + " get a1 → " + c.read + "\n" + name + " put a → " + c.write)
		e.transcript("root del a")
	}
}

func tokenMetadata(e *env) {
	good := e.tokens["u"]
	for _, c := range []struct {
		pairs []string
		ok    bool
	}{
		{[]string{"token", good}, true},
		{[]string{"authorization", good}, true},
		{[]string{"authorization", "Bearer " + good}, true},
		{[]string{"authorization", "bearer " + good}, false},
		{[]string{"token", "Bearer " + good}, true},
		{[]string{"token", good, "authorization", "bad"}, true},
		{[]string{"token", "bad", "authorization", good}, false},
		{[]string{"token", good, "token", "bad"}, true},
		{[]string{"token", ""}, false},
	} {
		_, err := e.kv.Range(metadata.AppendToOutgoingContext(e.ctx, c.pairs...), &pb.RangeRequest{Key: []byte("a")})
		if c.ok && err != nil {
			e.Errorf("%q: %v", c.pairs, err)
		} else if !c.ok {
			e.fails(fmt.Sprint(c.pairs), err, codes.Unauthenticated, "etcdserver: invalid auth token")
		}
	}
}

// postAs is post with additional headers.
func (e *env) postAs(path, request string, headers ...string) string {
	e.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return harness.DialUnix(ctx, e.srv.Socket) }}
	defer transport.CloseIdleConnections()
	return e.postOver(transport, "http://localhost"+path, request, headers...)
}

func (e *env) postOver(transport http.RoundTripper, url, request string, headers ...string) string {
	e.Helper()
	req, err := http.NewRequestWithContext(e.ctx, http.MethodPost, url, strings.NewReader(request))
	must(e, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	must(e, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	must(e, err)
	var parsed map[string]any
	if json.Unmarshal(body, &parsed) != nil {
		return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body)))
	}
	return fmt.Sprint(resp.StatusCode, " ", render(e, parsed))
}

func authOfGateway(e *env) {
	token := e.tokens["u"]
	const get, getZ = `{"key":"YQ=="}`, `{"key":"eg=="}`
	for _, c := range []struct {
		path, request string
		headers       []string
		want          string
	}{
		{"/v3/kv/range", get, nil, `400 {"code":3,"message":"etcdserver: user name is empty"}`},
		{"/v3/kv/range", get, []string{"Authorization", token}, `200 {"header":1}`},
		{"/v3/kv/range", get, []string{"Authorization", "Bearer " + token}, `200 {"header":1}`},
		{"/v3/kv/range", get, []string{"Grpc-Metadata-Token", token}, `200 {"header":1}`},
		{"/v3/kv/range", get, []string{"Authorization", "bad"}, `401 {"code":16,"message":"etcdserver: invalid auth token"}`},
		{"/v3/kv/range", getZ, []string{"Authorization", token}, `403 {"code":7,"message":"etcdserver: permission denied"}`},
		{"/v3/auth/authenticate", `{"name":"u","password":"x"}`, nil, `400 {"code":3,"message":"etcdserver: authentication failed, invalid user ID or password"}`},
		{"/v3/auth/user/get", `{"name":"x"}`, []string{"Authorization", e.tokens["root"]}, `400 {"code":9,"message":"etcdserver: user name not found"}`},
		{"/v3/lease/keepalive", `{"ID":"5"}`, nil, `400 {"error":{"code":3,"message":"etcdserver: user name is empty"}}`},
	} {
		equal(e, fmt.Sprint(c.path, " ", c.request, " ", c.headers), e.postAs(c.path, c.request, c.headers...), c.want)
	}
	if got := e.postAs("/v3/auth/authenticate", `{"name":"u","password":"u"}`); !strings.HasPrefix(got, `200 {"header":1,"token":"`) {
		e.Errorf("a login: %s", got)
	}
}

func badToken(e *env) {
	e.tokens["bad"] = "bad"
	e.transcript(`
		bad login u u
		bad health
		bad status → UA invalid auth token
		bad txn → UA invalid auth token
		bad get a → UA invalid auth token
		bad members → UA invalid auth token
		bad lease 5 → UA invalid auth token
		bad users → UA invalid auth token
		bad snapshot → UA invalid auth token
		bad watch a → created=true id=-1 rpc error: code = Unauthenticated desc = etcdserver: invalid auth token
	`)
}

func refusedWatch(e *env) {
	stream, err := e.watches.Watch(e.as("u"))
	must(e, err)
	w := &watcher{e: e, stream: stream}
	w.ask(&pb.WatchCreateRequest{Key: []byte("z")})
	resp := w.next()
	equal(e, "refused", fmt.Sprint(resp.Created, resp.Canceled, resp.WatchId, " ", resp.CancelReason),
		"true true -1 rpc error: code = PermissionDenied desc = etcdserver: permission denied")
	w.create(&pb.WatchCreateRequest{Key: []byte("a")})
	e.transcript(`
		u put a 1
		- watch a → created=true id=-1 rpc error: code = InvalidArgument desc = etcdserver: user name is empty
	`)
	equal(e, "the stream goes on", string(w.nextEvent().Kv.Key), "a")
}

func runningWatch(e *env) {
	stream, err := e.watches.Watch(e.as("u"))
	must(e, err)
	w := &watcher{e: e, stream: stream}
	w.create(&pb.WatchCreateRequest{Key: []byte("a")})
	e.transcript("root passwd u x\nroot put a 1")
	equal(e, "after a new password", string(w.nextEvent().Kv.Key), "a")
	for i, change := range []string{"root ungrant u r", "root deluser u"} {
		e.transcript(change + "\nroot put a 1")
		if e.srv.Backend != harness.Keelson {
			equal(e, change, string(w.nextEvent().Kv.Key), "a")
		} else if i == 0 {
			resp := w.next()
			equal(e, change, fmt.Sprint(resp.Canceled, len(resp.Events), " ", resp.CancelReason),
				"true 0 rpc error: code = PermissionDenied desc = etcdserver: permission denied")
		}
	}
	w.ask(&pb.WatchCreateRequest{Key: []byte("a")})
	equal(e, "a new watch", w.next().CancelReason, "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token")
}

func checkedKeepAlive(e *env) {
	e.transcript("root lease 5")
	stream, err := e.lease.LeaseKeepAlive(e.as("u"))
	must(e, err)
	renew := func() error {
		must(e, stream.Send(&pb.LeaseKeepAliveRequest{ID: 5}))
		_, err := stream.Recv()
		return err
	}
	must(e, renew())
	e.transcript("root put a 1 lease=5")
	must(e, renew())
	e.transcript("root put z 1 lease=5")
	e.fails("a lease with another's key", renew(), codes.PermissionDenied, "etcdserver: permission denied")
}

func withoutUser(e *env) {
	_, err := e.lease.LeaseGrant(e.as("root"), &pb.LeaseGrantRequest{ID: 9, TTL: 1})
	must(e, err)
	e.transcript("root put a 1 lease=9\nroot put b 1\nroot put b 1")
	must(e, e.srv.WaitReady(patience, func(context.Context) error {
		resp, err := e.kv.Range(e.as("root"), &pb.RangeRequest{Key: []byte("a")})
		if err == nil && len(resp.Kvs) > 0 {
			err = errors.New("the lease has not expired")
		}
		return err
	}))
	must(e, e.srv.WaitReady(patience, func(context.Context) error {
		_, err := e.kv.Range(e.as("root"), &pb.RangeRequest{Key: []byte("b"), Revision: 2})
		if status.Code(err) != codes.OutOfRange {
			return fmt.Errorf("nothing was compacted: %w", err)
		}
		return nil
	}))
	for _, path := range []string{"/health", "/livez", "/readyz", "/version", "/metrics"} {
		code, body, err := e.srv.Get(e.ctx, path)
		must(e, err)
		if code != http.StatusOK {
			e.Errorf("%s: %d %s", path, code, body)
		}
	}
}

func orderWithUsers(e *env) {
	e.tokens["bad"] = "bad"
	large := strings.Repeat("x", 2000)
	e.transcript(`
		bad get "" → IA key is not provided
		bad put "" → IA key is not provided
		bad put a ` + large + ` → UA invalid auth token
		- put a ` + large + ` → IA request is too large
		u put z 1 lease=404 → PD permission denied
		u put a 1 lease=404 → NotFound requested lease not found
		u put z "" ignore_value → PD permission denied
		u put a2 "" ignore_value → IA key not found
		u txn +a +a → IA duplicate key given in txn request
		- txn +a +a → IA duplicate key given in txn request
	`)
}

// changeInBetween writes while an unrelated role changes: each write either takes effect,
// or is refused with the request to retry and has no effect. After u's role is revoked,
// nothing is written.
func changeInBetween(e *env) {
	e.transcript("root addrole s")
	ctx := e.as("u")
	var done int64
	var writer sync.WaitGroup
	stop := make(chan struct{})
	writer.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			_, err := e.kv.Put(ctx, &pb.PutRequest{Key: []byte("a")})
			switch {
			case err == nil:
				done++
			case !errors.Is(rpctypes.Error(err), rpctypes.ErrAuthOldRevision):
				e.Errorf("put: %v", err)
				return
			}
		}
	})
	for range 30 {
		e.transcript("root allow s R z")
	}
	close(stop)
	writer.Wait()
	// All writes so far may have been refused, but a retry with the same token must work.
	_, err := e.kv.Put(ctx, &pb.PutRequest{Key: []byte("a")})
	must(e, err)
	done++
	resp, err := e.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")})
	must(e, err)
	equal(e, "writes that were done", resp.Kvs[0].Version, done)
	e.transcript(`
		root ungrant u r
		u put a 1 → PD permission denied
	`)
}

// clientAs returns a clientv3 client of a user.
func (e *env) clientAs(user, password string) (*clientv3.Client, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{e.srv.Endpoint}, Logger: zap.NewNop(), Username: user, Password: password, DialTimeout: time.Minute})
	if err == nil {
		e.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func clientLogin(e *env) {
	_, err := e.clientAs("u", "wrong")
	equal(e, "a wrong password", errors.Is(err, rpctypes.ErrAuthFailed), true)
	c, err := e.clientAs("u", "")
	must(e, err) // the client does not log in
	_, err = c.Get(e.ctx, "a")
	equal(e, "without a password", errors.Is(err, rpctypes.ErrUserEmpty), true)
	e.transcript("root disable")
	c, err = e.clientAs("u", "wrong")
	must(e, err)
	_, err = c.Get(e.ctx, "z")
	must(e, err)
}

func clientAgain(e *env) {
	c, err := e.clientAs("u", "u")
	must(e, err)
	for _, change := range []string{"root passwd u u", "root addrole s", "root disable\n- enable\n- login root r"} {
		e.transcript(change)
		if _, err := c.Put(e.ctx, "a", "1"); err != nil {
			e.Errorf("after %s: %v", change, err)
		}
	}
	e.srv.Restart()
	e.transcript("- status")
	_, err = c.Get(e.ctx, "a")
	must(e, err)
}

func clientStreams(e *env) {
	c, err := e.clientAs("u", "u")
	must(e, err)
	watching := c.Watch(e.ctx, "a", clientv3.WithCreatedNotify())
	if resp := <-watching; resp.Err() != nil {
		e.Fatal(resp.Err())
	}
	e.transcript("root passwd u u")
	resp := <-c.Watch(e.ctx, "a", clientv3.WithCreatedNotify())
	if err := resp.Err(); err == nil || !strings.Contains(err.Error(), "invalid auth token") {
		e.Errorf("a watch on the old stream: %v", err)
	}
	e.transcript("root put a 1")
	equal(e, "the one before goes on", len((<-watching).Events), 1)
}

func authMetrics(e *env) {
	e.transcript("- get a → IA user name is empty")
	_, body, err := e.srv.Get(e.ctx, "/metrics")
	must(e, err)
	for _, line := range []string{
		"etcd_debugging_auth_revision 7",
		`grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`,
	} {
		if !strings.Contains(body, line+"\n") {
			e.Errorf("there is no %s", line)
		}
	}
}

// logs returns the logs of all nodes.
func (e *env) logs() string {
	var all strings.Builder
	for _, node := range e.srv.Nodes {
		all.Write(node.Log())
	}
	return all.String()
}

func authLogs(e *env) {
	e.tokens["bad"] = "bad"
	e.transcript(`
		bad get a → UA invalid auth token
		- login u wrong → IA authentication failed, invalid user ID or password
		root deluser u
		root disable
	`)
	log := e.logs()
	for _, text := range []string{
		"enabled authentication", "disabled authentication", "added a user", "deleted a user", "granted a role to a user", "created a role",
		"invalid auth token", "2f05d4b689d2", "invalid authentication was requested",
	} {
		if !strings.Contains(log, text) {
			e.Errorf("the log does not say %q", text)
		}
	}
}

// refusalsInLog: keelson's log names the user who was refused a key, and the address.
func refusalsInLog(e *env) {
	e.transcript("u get z → PD permission denied")
	log := e.logs()
	if e.srv.Backend == harness.Keelson && (!strings.Contains(log, `"method":"/etcdserverpb.KV/Range"`) || !strings.Contains(log, `"user":"u"`)) {
		e.Error("the log does not name who was refused")
	}
}

// secretStays: the data, the log and the metrics contain no password or token.
func secretStays(e *env) {
	e.transcript(`
		root adduser s "a very secret password"
		- login s "a very secret password"
		- login s "another wrong password" → IA authentication failed, invalid user ID or password
	`)
	letters, _, _ := strings.Cut(e.tokens["s"], ".")
	_, metrics, err := e.srv.Get(e.ctx, "/metrics")
	must(e, err)
	for name, text := range map[string]string{"log": e.logs(), "metrics": metrics, "data": allFiles(e)} {
		for _, secret := range []string{"a very secret password", "another wrong password", letters} {
			if secret == letters && name == "data" && e.srv.Backend == harness.Etcd {
				continue // etcd's write-ahead log contains tokens
			}
			if strings.Contains(text, secret) {
				e.Errorf("%q is in the %s", secret, name)
			}
		}
	}
}

func usersAfterRestart(e *env) {
	e.transcript("root put a 1")
	e.srv.Restart()
	e.transcript(`
		- status → on 7
		- get a → IA user name is empty
		- login u u
		- login root r
		u get a → a
		u get z → PD permission denied
		root get z → none
		root users → ["root" "u"]
	`)
}
