package inspect

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/format/rolemark"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// loadPermissions finds the ranges that the user may read. It leaves s.readable nil if there
// is no restriction.
func (s *session) loadPermissions(ctx context.Context, flags *objectFlags, second bool) error {
	all, err := s.canRead(ctx, past.Prefix(""))
	if all || err != nil {
		return err
	}
	var ranges []past.Range
	if s.Serializable { // a server shows roles only while it has a leader
		ranges, err = s.filterReadable(ctx, append(flags.namedKeys(), past.Prefix(flags.keyPrefix())))
	} else {
		ranges, err = s.grantedRanges(ctx, flags.access.ClientConfig(second))
	}
	if err != nil {
		return err
	}
	if len(ranges) == 0 {
		return fmt.Errorf("%w: this user has no right to read these keys", rpctypes.ErrPermissionDenied)
	}
	s.readable = mergeRanges(ranges)
	s.Key = s.readable[0].From
	return nil
}

func (s *session) canRead(ctx context.Context, r past.Range) (bool, error) {
	opts := []clientv3.OpOption{clientv3.WithRange(cmp.Or(r.End, "\x00")), clientv3.WithLimit(1), clientv3.WithKeysOnly()}
	if s.Serializable {
		opts = append(opts, clientv3.WithSerializable())
	}
	_, err := s.Get(ctx, cmp.Or(r.From, "\x00"), opts...)
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		return false, nil
	}
	return err == nil, err
}

func (s *session) filterReadable(ctx context.Context, ranges []past.Range) (readable []past.Range, err error) {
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
func (s *session) grantedRanges(ctx context.Context, c remote.Config) (ranges []past.Range, err error) {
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

// mergeRanges returns the same keys as sorted ranges that do not touch.
func mergeRanges(ranges []past.Range) (all []past.Range) {
	slices.SortFunc(ranges, func(a, b past.Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range ranges {
		last := len(all) - 1
		switch {
		case last < 0 || all[last].End != "" && all[last].End < r.From:
			all = append(all, r)
		case endsBefore(all[last], r):
			all[last].End = r.End
		}
	}
	return all
}

func endsBefore(a, b past.Range) bool { return a.End != "" && (b.End == "" || a.End < b.End) }

// restrictedReader is a reader for a user who may read only some keys. It narrows each range to
// those keys, and says so. A range without any of them is an error.
type restrictedReader struct {
	past.Reader
	readable []past.Range // see merged
	notify   func(text string)
}

func (r *restrictedReader) narrow(sel past.Selection) (past.Selection, error) {
	wanted := sel.Ranges
	sel.Ranges = nil
	for _, w := range wanted {
		before := len(sel.Ranges)
		for _, part := range r.readable {
			if part.From = max(part.From, w.From); endsBefore(w, part) {
				part.End = w.End
			}
			if part.End == "" || part.From < part.End {
				sel.Ranges = append(sel.Ranges, part)
			}
		}
		if len(sel.Ranges) == before {
			return sel, fmt.Errorf("%s: %w: this user may read only %s", describeRanges(w), rpctypes.ErrPermissionDenied, describeRanges(r.readable...))
		}
	}
	if !slices.Equal(wanted, sel.Ranges) {
		r.notify(fmt.Sprintf("this user may read only %s: other keys are left out", describeRanges(r.readable...)))
	}
	return sel, nil
}

// Live implements past.Reader.
func (r *restrictedReader) Live(ctx context.Context, sel past.Selection, revision int64, fn func(*past.Version) error) error {
	sel, err := r.narrow(sel)
	if err != nil {
		return err
	}
	return r.Reader.Live(ctx, sel, revision, fn)
}

// Versions implements past.Reader.
func (r *restrictedReader) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	sel, err := r.narrow(sel)
	if err != nil {
		return err
	}
	return r.Reader.Versions(ctx, sel, fn)
}

// readablePart is a part of a join without the keys that a server among the parts hides from the
// user. Otherwise a backup that has them would contradict that server.
type readablePart struct {
	past.Reader
	all *objectReader
}

// Versions implements past.Reader. A join reads nothing else.
func (p readablePart) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	return p.Reader.Versions(ctx, sel, func(v *past.Version) error {
		if !p.all.mayRead(string(v.Key)) {
			return nil
		}
		return fn(v)
	})
}

func describeRanges(ranges ...past.Range) string {
	texts := make([]string, len(ranges))
	for i, r := range ranges {
		switch r {
		case past.Key(r.From):
			texts[i] = r.From
		case past.Prefix(r.From):
			texts[i] = r.From + "*"
		default:
			texts[i] = fmt.Sprintf("[%s, %s)", r.From, r.End)
		}
	}
	return escape(strings.Join(texts, ", "))
}
