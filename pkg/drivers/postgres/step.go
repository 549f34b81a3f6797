package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

var stepSQL = sqllog.StepSQL{
	Read: `SELECT h.position, h.epoch, (SELECT batch FROM keelson.log WHERE position = $1 AND batch IS NOT NULL),
			(SELECT facts FROM keelson.status WHERE instance = $2)
		FROM keelson.head h WHERE h.id = 1`,
	Count: putStatus + awaited,
}

func (c conn) Durably(ctx context.Context, fn func() error) error {
	if err := c.checkCommits(ctx); err != nil {
		return err
	}
	var done bool
	err := commit(c.pg, func() error {
		return c.Transaction(ctx, func() error {
			err := fn()
			done = err == nil
			return err
		})
	})
	if done && errors.Is(err, context.DeadlineExceeded) {
		return suspectStandby(err)
	}
	return err
}
