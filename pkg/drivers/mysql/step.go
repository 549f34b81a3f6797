package mysql

import (
	"context"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

var stepSQL = sqllog.StepSQL{
	Read: "SELECT position, epoch, (" + selectBatch + "), (SELECT facts FROM keelson_status WHERE instance = ?)" +
		" FROM keelson_log WHERE seq = 0",
	Count: rosterSQL.Put,
}

func (c conn) Durably(ctx context.Context, fn func() error) error {
	if err := c.Transaction(ctx, fn); err != nil {
		return err
	}
	return c.confirmCommit(ctx)
}
