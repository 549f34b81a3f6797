package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// Config says how to reach a server.
type Config struct {
	Endpoints []string // http://, https://, unix:// or host:port

	// These are like etcdctl's flags with the same names. If none is set, the certificate
	// of an https endpoint is checked with the system's CAs.
	CACert, Cert, Key     string
	InsecureSkipTLSVerify bool
	User, Password        string

	DialTimeout time.Duration

	FlagPrefix string // prefix of the flags' names in errors, such as "to-"

	Host system.Host // from which to connect; the zero value is this machine
}

// defaultDialTimeout is the same as in etcdctl. A handshake on a slow machine fits into
// it.
const defaultDialTimeout = 5 * time.Second

// Dial returns a client of the server, after the server has answered. The answer needs no
// quorum: this may be the last server of its cluster.
func Dial(ctx context.Context, c Config) (*clientv3.Client, error) {
	client, _, err := c.reach(ctx)
	if err == nil {
		err = client.Close()
	}
	if err == nil {
		client, err = c.login(ctx, false)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(c.Endpoints, ","), err)
	}
	return client, nil
}

func (c Config) dialTimeout() time.Duration { return cmp.Or(c.DialTimeout, defaultDialTimeout) }

// clientConfig returns the configuration of a client that does not log in.
func (c Config) clientConfig() (config clientv3.Config, err error) {
	config = clientv3.Config{
		Endpoints: c.Endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{dialing.ClientOption(c.Host, c.Endpoints)},
		DialTimeout: c.dialTimeout(), DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 10 * time.Second,
	}
	config.TLS, err = c.TLS()
	return config, err
}

// login returns a client of a server that was reached, after the server has accepted the
// user. The user may lack the right to any particular key.
func (c Config) login(ctx context.Context, leaderless bool) (*clientv3.Client, error) {
	config, err := c.clientConfig()
	if err != nil {
		return nil, err
	}
	server := strings.Join(c.Endpoints, ",")
	config.Username, config.Password = c.User, c.Password
	config.DialOptions = append(config.DialOptions, (&waits{server: server, leaderless: leaderless}).options()...)
	wait := waiting.For(ctx, "the login at "+server+", which needs a leader")
	client, err := clientv3.New(config)
	wait.End()
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the login has no answer within %v: the server is busy, or has no leader", c.dialTimeout())
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.dialTimeout())
	defer cancel()
	_, err = client.Get(ctx, "\x00", clientv3.WithSerializable())
	if status.Code(err) == codes.Unimplemented { // kine
		_, err = client.Get(ctx, firstKey)
	}
	if errors.Is(err, rpctypes.ErrUserEmpty) && c.Cert != "" && c.User == "" {
		err = fmt.Errorf("the server requires a login (%w), and takes no user from your certificate: "+
			"set --client-cert-auth on that server and use its TLS endpoint, or log in with a password", err)
	} else if errors.Is(err, rpctypes.ErrUserEmpty) { // etcd's client does not log in without a password
		err = fmt.Errorf("the server requires a login (%w): set both --user and ETCDCTL_PASSWORD (for a second server, --to-user and KEELSON_TO_PASSWORD), or use a client certificate", err)
	}
	if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// Protected reports whether the server has users and roles that protect its data.
func Protected(ctx context.Context, client *clientv3.Client) (bool, error) {
	resp, err := client.AuthStatus(ctx)
	switch {
	case errors.Is(err, rpctypes.ErrPermissionDenied): // only root may ask this
		return true, nil
	case status.Code(err) == codes.Unimplemented: // kine
		return false, nil
	case err != nil:
		return false, err
	}
	return resp.Enabled, nil
}

// TLS returns the configuration for the files; nil if none is set.
func (c Config) TLS() (*tls.Config, error) {
	if c.CACert == "" && c.Cert == "" && c.Key == "" && !c.InsecureSkipTLSVerify {
		return nil, nil
	}
	config, err := listen.ClientConfig(listen.TLSFiles{CertFile: c.Cert, KeyFile: c.Key, TrustedCAFile: c.CACert})
	if err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	config.InsecureSkipVerify = c.InsecureSkipTLSVerify
	return config, nil
}

// Fetch writes a snapshot of the server to the empty file that open returns, as soon as
// the size is known. It verifies the checksum. report, if not nil, gets the number of
// bytes received, and the total.
func Fetch(ctx context.Context, client *clientv3.Client, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	if err := fetch(ctx, client, open, report); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
}

func fetch(ctx context.Context, client *clientv3.Client, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // else the stream would stay open after an error
	// The client's own Snapshot call does not report the remaining size.
	stream, err := pb.NewMaintenanceClient(client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return rpctypes.Error(err)
	}
	w := &checked{sum: sha256.New()}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return w.check()
		}
		if err != nil {
			return rpctypes.Error(err)
		}
		total := w.n + int64(len(part.Blob)) + int64(part.RemainingBytes)
		if w.Writer == nil {
			if w.Writer, err = open(total); err != nil {
				return err
			}
		}
		if _, err := w.Write(part.Blob); err != nil {
			return err
		}
		if report != nil {
			report(w.n, total)
		}
	}
}

// checked counts the bytes written to it, and calculates their checksum. The last bytes
// are the stored checksum itself.
type checked struct {
	io.Writer
	sum hash.Hash
	end []byte // the last bytes, which are not in sum yet
	n   int64
}

func (c *checked) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.n += int64(n)
	c.end = append(c.end, p[:n]...)
	if more := len(c.end) - sha256.Size; more > 0 {
		c.sum.Write(c.end[:more])
		c.end = append(c.end[:0], c.end[more:]...)
	}
	return n, err
}

// check makes sure that a complete snapshot was written: whole pages and the right
// checksum.
func (c *checked) check() error {
	if c.n%512 != sha256.Size {
		return fmt.Errorf("the stream ended after %d bytes, too few for a snapshot", c.n)
	}
	if !bytes.Equal(c.sum.Sum(nil), c.end) {
		return errors.New("the checksum at the end does not match: the snapshot was damaged in transit")
	}
	return nil
}
