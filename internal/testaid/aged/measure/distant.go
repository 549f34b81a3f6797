package main

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// runDistant generates the day in a temporary PostgreSQL, and then asks through a slow link.
func (b bench) runDistant(ctx context.Context, scale, rounds int) (err error) {
	database, err := pgtest.New()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, database.Close()) }()
	b.dir, b.datastore = filepath.Join(database.Dir(), "aged"), database.URL("postgres")
	if _, err := b.generate(ctx, scale); err != nil {
		return err
	}
	b.link, err = aged.NewLink(b.dir, filepath.Join(database.Dir(), ".s.PGSQL."+database.Port()), b.distance)
	if err != nil {
		return err
	}
	b.datastore = database.URL("postgres", "host="+b.dir)
	return errors.Join(b.run(ctx, scale, rounds), b.link.Close())
}
