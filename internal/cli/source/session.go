package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// dataDirAdvice says how to read a node that has no leader and requires a login.
const dataDirAdvice = "to read this node's data anyway, use a client certificate that names a user, or stop the node and use --from=DATA-DIR"

// Session is a connection of a command that only shows data.
type Session struct {
	*clientv3.Client
	remote.ReadOptions
	Readable []past.Range // nil: the user may read all keys
}

// OpenSession connects to the server at p. If it has no leader, the session reads its local
// data.
func (o *Flags) OpenSession(ctx context.Context, p cli.Location, second bool, leaderWait time.Duration) (*Session, error) {
	client, leader, err := o.Access.Connect(ctx, p, second, leaderWait)
	if errors.Is(err, remote.ErrNoLeader) {
		err = fmt.Errorf("%w; %s", err, dataDirAdvice)
	}
	if err != nil {
		return nil, err
	}
	s := &Session{Client: client, ReadOptions: remote.ReadOptions{Serializable: !leader}}
	if err := s.loadPermissions(ctx, o, second); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", p, err), client.Close())
	}
	return s, nil
}

// staleNotice marks what was read from a server without a leader.
func staleNotice(endpoint string) string {
	return fmt.Sprintf("%s has %s: showing its local data, which may be stale, without write times and retained history",
		endpoint, remote.ErrNoLeader)
}

// openServer returns a reader of the server at p, and tells the user about its limits.
func (o *Reader) openServer(ctx context.Context, p cli.Location, second bool, leaderWait time.Duration) (past.Reader, error) {
	s, err := o.flags.OpenSession(ctx, p, second, leaderWait)
	if err != nil {
		return nil, err
	}
	o.InUse, o.session = true, s
	if s.Serializable {
		o.notice(staleNotice(s.Endpoints()[0]))
		o.Stale = true
	}
	r, err := past.OpenServer(ctx, s.Client, s.ReadOptions)
	if err != nil {
		return nil, err
	}
	if o.flags.StoredOnly || o.flags.searched {
		r = past.WithoutArchive(r)
	}
	if r = (historyProgress{r, o.cmd}); s.Readable == nil {
		return r, nil
	}
	o.Readable = s.Readable
	return query.Restrict(r, s.Readable, o.notice), nil
}

// notice warns that the result may be incomplete. A command prints each text once.
func (o *Reader) notice(text string) {
	o.Notices = append(o.Notices, text)
	o.flags.once(cli.Warnf, text)
}

// loadPermissions finds the ranges that the user may read. It leaves s.Readable nil if there
// is no restriction.
func (s *Session) loadPermissions(ctx context.Context, flags *Flags, second bool) error {
	all, err := s.canRead(ctx, past.Prefix(""))
	if all || err != nil {
		return err
	}
	var ranges []past.Range
	if s.Serializable { // a server shows roles only while it has a leader
		ranges, err = s.filterReadable(ctx, append(flags.namedKeys(), past.Prefix(flags.keyPrefix())))
	} else {
		ranges, err = s.grantedRanges(ctx, flags.Access.ClientConfig(second))
	}
	if err != nil {
		return err
	}
	if len(ranges) == 0 {
		return fmt.Errorf("%w: this user has no right to read these keys", rpctypes.ErrPermissionDenied)
	}
	s.Readable = query.MergeRanges(ranges)
	s.Key = s.Readable[0].From
	return nil
}

func (s *Session) canRead(ctx context.Context, r past.Range) (bool, error) {
	opts := []clientv3.OpOption{clientv3.WithRange(cmp.Or(r.End, "\x00")), clientv3.WithLimit(1), clientv3.WithKeysOnly()}
	if s.Serializable {
		opts = append(opts, clientv3.WithSerializable())
	}
	_, err := s.Get(ctx, cmp.Or(r.From, "\x00"), opts...)
	if query.Denied(err) {
		return false, nil
	}
	if code := status.Code(err); code == codes.Unimplemented || code == codes.Unknown {
		keys, openErr := remote.OpenReader(ctx, s.Client, s.ReadOptions)
		if openErr == nil && keys.IsKine() { // it has no users, and may refuse this request
			return true, nil
		}
	}
	return err == nil, err
}

func (s *Session) filterReadable(ctx context.Context, ranges []past.Range) (readable []past.Range, err error) {
	for _, r := range ranges {
		ok, err := s.canRead(ctx, r)
		if err != nil {
			return nil, err
		}
		if ok {
			readable = append(readable, r)
		}
	}
	return readable, nil
}

// grantedRanges returns the ranges that the user's roles may read. Users may look up their own roles.
func (s *Session) grantedRanges(ctx context.Context, c remote.Config) (ranges []past.Range, err error) {
	name, err := userName(c)
	if err != nil {
		return nil, err
	}
	user, err := s.UserGet(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("user %q: %w", name, err)
	}
	for _, name := range user.Roles {
		role, err := s.RoleGet(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("role %q: %w", name, err)
		}
		for _, p := range role.Perm {
			_, _, mark := rolemark.Parse(p)
			switch end := string(p.RangeEnd); {
			case mark, p.PermType == authpb.Permission_WRITE:
			case end == "":
				ranges = append(ranges, past.Key(string(p.Key)))
			case end == "\x00":
				ranges = append(ranges, past.Range{From: string(p.Key)})
			default:
				ranges = append(ranges, past.Range{From: string(p.Key), End: end})
			}
		}
	}
	return ranges, nil
}

// userName returns the user who logs in, or else the one that the client certificate names.
func userName(c remote.Config) (string, error) {
	if c.User != "" && c.Password != "" || c.Cert == "" {
		return c.User, nil
	}
	config, err := c.TLS()
	if err != nil {
		return "", err
	}
	pair, err := config.GetClientCertificate(&tls.CertificateRequestInfo{})
	if err != nil {
		return "", err
	}
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return "", err
	}
	return leaf.Subject.CommonName, nil
}

// Reopen returns a new Reader of the same server, which shows what has been written since.
func (o *Reader) Reopen(ctx context.Context, leaderWait time.Duration) (*Reader, error) {
	all, err := o.flags.prepare(o.Location)
	if err == nil {
		all.Reader, err = all.openServer(ctx, o.Location, false, leaderWait)
	}
	return all, err
}
