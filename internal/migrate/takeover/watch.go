package takeover

import (
	"context"
	"errors"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
)

const (
	watchPause   = 5 * time.Second
	watchTimeout = 30 * time.Second
)

var errUnfenced = errors.New("kine can use its data again, after a restore or an export, and both must not accept writes")

// Watch returns an error once kine can use its data again, or nil when ctx ends. A check that
// fails proves nothing, so the server keeps running.
func Watch(ctx context.Context, log *logrus.Entry, e Endpoint) error {
	for failing := false; ; {
		if !jobs.Sleep(ctx, watchPause) {
			return nil
		}
		check, cancel := context.WithTimeout(ctx, watchTimeout)
		unfenced, err := e.unfenced(check)
		cancel()
		if unfenced {
			return errUnfenced
		}
		if err != nil && !failing && ctx.Err() == nil {
			log.WithError(err).Warn("cannot check whether kine's table was restored; retrying")
		}
		failing = err != nil
	}
}

// unfenced connects each time: that follows a failover, and keeps no connection of a tenant busy.
func (e shared) unfenced(ctx context.Context) (bool, error) {
	c, err := e.server.connect(ctx, false)
	if err != nil {
		return false, err
	}
	state, err := c.table.state(ctx)
	return state == open, errors.Join(err, c.db.Close())
}

func (f *file) unfenced(context.Context) (bool, error) { return kine.IsFile(f.path), nil }

func (memory) unfenced(context.Context) (bool, error) { return false, nil }
