package remote

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

// retryEvery is the pause between tries while a server may soon answer. Unlike gRPC's own
// pauses, it does not grow.
const retryEvery = 100 * time.Millisecond

var steadily = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff: backoff.Config{BaseDelay: retryEvery, Multiplier: 1, MaxDelay: retryEvery}, MinConnectTimeout: defaultDialTimeout,
})

// reach returns a client without a login once a server has answered anything, and the
// server's revision if it tells that. The server may be starting, so reach tries for the
// whole dial timeout.
func (c Config) reach(ctx context.Context) (client *clientv3.Client, revision int64, err error) {
	config, err := c.clientConfig()
	if err != nil {
		return nil, 0, err
	}
	wait := waiting.For(ctx, "the name server, to look up "+strings.Join(c.Endpoints, ","))
	err = dialing.AwaitClient(ctx, c.Endpoints)
	wait.End()
	if err != nil {
		return nil, 0, fmt.Errorf("cannot be reached: %w", err)
	}
	config.DialOptions = append(config.DialOptions, steadily)
	if client, err = clientv3.New(config); err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.dialTimeout())
	defer cancel()
	if c.dialTimeout() > defaultDialTimeout { // otherwise the error comes soon enough
		defer waiting.For(ctx, "a connection to "+strings.Join(c.Endpoints, ",")+": the server is down, paused or unreachable").End()
	}
	if revision, err = c.firstAnswer(ctx, pb.NewKVClient(client.ActiveConnection())); err != nil {
		return nil, 0, errors.Join(err, client.Close())
	}
	return client, revision, nil
}

// firstAnswer does not use the calls of clientv3: they wait silently, and only gRPC itself
// says why it cannot connect.
func (c Config) firstAnswer(ctx context.Context, kv pb.KVClient) (revision int64, err error) {
	var last error
	for {
		resp, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}, Serializable: true})
		switch {
		case status.Code(err) == codes.Unavailable:
			var passes bool
			passes, last = c.explain(status.Convert(err).Message())
			if (!passes || errors.Is(last, errClosed)) && c.onlyPeerPorts(ctx) {
				return 0, errPeerPort
			}
			if !passes {
				return 0, last
			}
		case ctx.Err() == nil && status.Code(err) != codes.DeadlineExceeded:
			return resp.GetHeader().GetRevision(), nil
		}
		if !jobs.Sleep(ctx, retryEvery) {
			switch {
			case !errors.Is(ctx.Err(), context.DeadlineExceeded):
				return 0, ctx.Err()
			case last == nil:
				return 0, fmt.Errorf("cannot be reached: no answer within %v", c.dialTimeout())
			}
			return 0, last
		}
	}
}

// obstacles are reasons why a client cannot reach a server. They are recognized by
// messages of the system and of crypto/tls, since gRPC reports only text. The first match
// counts.
var obstacles = []struct {
	sign, advice string
	passes       bool // may disappear without a change
}{
	{"connection refused", "does a server run there, and is this its address?", true},
	{"no such file or directory", "does a server run there, and is this its socket?", true},
	{"no such host", "is the name right?", true},
	{"permission denied", "run this command as a user with access to the socket", false},
	{"missing port", "add the port, as in :2379", false},
	{"does not look like a TLS handshake", "the server does not use TLS at this address: use http://, or unix:// for a socket", false},
	{"signed by unknown authority", "set --cacert to the CA file of the server's certificate", false},
	{"has expired or is not yet valid", "renew the server's certificate, or correct this machine's clock", false},
	{"is valid for", "use an address that the server's certificate is valid for", false},
	{"not valid for any names", "give the server a certificate that lists its addresses as subject alternative names", false},
	{"cannot validate certificate", "use an address that the server's certificate is valid for", false},
	{"certificate required", "the server requires a client certificate: set --cert and --key", false},
	{"remote error: tls", "the server refuses the client certificate: --cert and --key must be of a CA that it trusts", false},
	{"HTTP/1.1 header", "the server does not use gRPC at this address, or it requires TLS: use https:// or unixs://", false},
	{"broken pipe", ended, true}, // the connection broke before the reason was read
	{"connection reset", ended, true},
	{"server preface", ended, false},
	{"ALPN", "the server does not use gRPC at this address", false},
}

const errClosed advice.Code = "closed-by-server"

const ended = "the server closes the connection: it may require TLS (https:// or unixs://), or a client certificate (--cert and --key)"

func (c Config) withPrefix(advice string) string {
	return strings.ReplaceAll(advice, "--", "--"+c.FlagPrefix)
}

// proxied reports whether gRPC reaches all endpoints through a proxy.
func (c Config) proxied() bool {
	for _, endpoint := range c.Endpoints {
		if !dialing.Proxied(endpoint) {
			return false
		}
	}
	return len(c.Endpoints) > 0
}

// explain translates a message of gRPC. passes says whether a retry may help.
func (c Config) explain(message string) (passes bool, err error) {
	cause := message
	_, quoted, connecting := strings.Cut(message, "connection error: desc = ")
	if text, err := strconv.Unquote(quoted); err == nil {
		cause = strings.TrimPrefix(strings.TrimPrefix(text, "transport: Error while dialing: "), "transport: authentication handshake failed: ")
	}
	if connecting && c.proxied() {
		const advice = "the connection goes through the proxy in HTTPS_PROXY: to bypass it, add the server to NO_PROXY"
		if _, response, refused := strings.Cut(cause, `failed to do connect handshake, response: "`); refused {
			line, _, _ := strings.Cut(response, `\r\n`) // a whole error page may follow
			return true, fmt.Errorf("cannot be reached: %s: %s", line, advice)
		}
		if strings.HasPrefix(cause, "dial tcp") {
			return true, fmt.Errorf("cannot be reached: %s: %s", cause, advice)
		}
	}
	for _, o := range obstacles {
		if strings.Contains(cause, o.sign) {
			if err = fmt.Errorf("cannot be reached: %s", cause); o.advice == ended {
				err = advice.Tag(err, errClosed)
			}
			return o.passes, advice.Hint(err, ": %s", c.withPrefix(o.advice))
		}
	}
	if !connecting { // the server has sent this error
		return true, errors.New(message)
	}
	return true, fmt.Errorf("cannot be reached: %s", cause)
}
