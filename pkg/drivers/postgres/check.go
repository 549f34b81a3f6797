package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/sqllog"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// Check implements driver.Offline. It checks one state of the data; instances may run
// meanwhile.
func (p Place) Check(ctx context.Context, progress check.Progress) (*check.Report, error) {
	in, err := Inspect(ctx, string(p))
	if err != nil {
		return nil, err
	}
	c := check.New("postgres", progress)
	err = sharedlog.Check(ctx, c, in, sqllog.RowOverhead)
	return &c.Report, errors.Join(err, in.Close())
}
