package switchover

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/printable"
)

const (
	quotaKey         = "quota-backend-bytes"
	etcdDefaultQuota = 2 << 30
)

// parseQuota returns 0 for the default, and a negative number for no limit. k3s may write a large number as a float.
func parseQuota(text string) (int64, error) {
	quota, err := strconv.ParseFloat(cmp.Or(text, "0"), 64)
	if err != nil {
		return 0, ErrLayout.Errorf("etcd's %s, %q, is not a number", quotaKey, text)
	}
	return int64(quota), nil
}

// takeQuota never lowers keelson's own quota, and raises it so that the data of a full datastore has room to grow.
func (c *carrier) takeQuota(text string, own, size int64) error {
	old, err := parseQuota(text)
	if err != nil {
		return err
	}
	fits := func(quota int64) bool { return quota <= 0 || 2*size <= quota } // half-empty pages can double the size
	if c.isChosen(quotaKey) && !fits(own) {
		return ErrQuota.Errorf("the data may need %s, and keelson's quota is %s", printable.Bytes(2*size), printable.Bytes(own))
	}
	quota := max(old, own)
	if old < 0 {
		quota = old
	}
	if !fits(quota) {
		for quota < 3*size { // doubling gives the same result on nodes whose files differ a little
			quota *= 2
		}
	}
	if quota != own && quota != 0 {
		c.take(quotaKey, quotaKey, strconv.FormatInt(quota, 10))
	} else if old > 0 && old < own {
		c.leave(quotaKey, "keelson's is larger")
	}
	return nil
}

// checkEtcdRoom measures a snapshot, because keelson's own file has another format, and includes the history.
// If keelson does not serve, only checkExport can tell.
func (p *Plan) checkEtcdRoom(ctx context.Context) error {
	if !p.Etcd || !exists(strings.TrimPrefix(p.Socket(), "unix://")) {
		return nil
	}
	var size int64
	_ = p.connect(ctx, nil, func(brief context.Context, s store) error {
		if _, err := s.Status(brief, p.Socket()); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, max(p.Timeout, p.Downtime()))
		defer cancel()
		stream, err := s.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = stream.Snapshot.Close() }()
		size, err = io.Copy(io.Discard, stream.Snapshot)
		return err
	})
	return p.checkEtcdQuota(ctx, size)
}

// checkExport lets a rollback pass, since that etcd was full before.
func (p *Plan) checkExport(ctx context.Context) error {
	info, err := os.Stat(p.exportFile())
	if err != nil || p.toKeelson {
		return err
	}
	return p.checkEtcdQuota(ctx, info.Size())
}

func (p *Plan) checkEtcdQuota(ctx context.Context, size int64) error {
	etcd, where, err := p.distribution().etcdOptions(ctx)
	if err != nil {
		return err
	}
	quota, err := parseQuota(etcd.get(quotaKey))
	if err != nil {
		return err
	}
	quota = cmp.Or(quota, etcdDefaultQuota)
	needed := size + size/10 // for the writes until the next compaction
	if quota < 0 || needed <= quota {
		return nil
	}
	err = fmt.Errorf("the data needs %s in etcd, whose quota is %s", printable.Bytes(needed), printable.Bytes(quota))
	return advice.Hint(err, ": set %s=%d in %s on every control plane node", quotaKey, (2*size>>30+1)<<30, where)
}
