package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/jackc/pgx/v5/stdlib"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/heartbeat"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
)

// clearHistory uses all columns, so that it fails on another program's table of this name.
const clearHistory = "DELETE FROM keelson.history WHERE origin <> (SELECT name FROM keelson.name WHERE id = 1) RETURNING name, data = ''::bytea"

// History implements driver.Offline.
func (p Place) History() archive.Blobs {
	set, err := parseURL(string(p))
	if err != nil {
		return nil // Open says why
	}
	anyHost, err := parseURL(string(p))
	if err != nil {
		return nil
	}
	anyHost.allowStandby()
	in := func(sql string) string { return ownMark + inSchema(sql, set.schema) }
	return &sharedlog.History{
		Open: func(standby bool) (*sql.DB, error) {
			set := set
			if standby {
				set = anyHost
			}
			config := set.pool.ConnConfig.Copy()
			return stdlib.OpenDB(*config, stdlib.OptionBeforeConnect(set.beforeConnect), stdlib.OptionAfterConnect(set.afterConnect)), nil
		},
		SQL: sharedlog.HistorySQL{
			Exists:  in(selectHistoryTable),
			Create:  in(createHistoryTable),
			Clear:   in(clearHistory),
			Insert:  in("INSERT INTO keelson.history SELECT $1, name, $2 FROM keelson.name WHERE id = 1 ON CONFLICT DO NOTHING"),
			List:    in("SELECT name, octet_length(data) FROM keelson.history WHERE origin = (SELECT name FROM keelson.name WHERE id = 1)"),
			Get:     in("SELECT data FROM keelson.history WHERE name = $1"),
			Delete:  in("DELETE FROM keelson.history WHERE name = $1"),
			Head:    in("SELECT revision FROM keelson.head"),
			Lock:    limitSilence(heartbeat.Limit()),
			TryLock: in(fmt.Sprintf("SELECT pg_try_advisory_xact_lock(%d)", advisoryLock("keelson/history/"+set.schema))),
		},
	}
}

// advisoryLock returns the number of the lock with that name.
func advisoryLock(name string) int64 {
	lock := fnv.New64a()
	_, _ = lock.Write([]byte(name)) // never fails
	return int64(lock.Sum64())
}

// Source implements driver.Offline. The data is one state of the database.
func (p Place) Source(ctx context.Context, _ snapshot.Aside, logger *logrus.Entry) (snapshot.Source, error) {
	if set, err := parseURL(string(p)); err == nil { // else Inspect says why
		sqllog.LogWarnings(logger, set.warnings)
	}
	in, err := inspect(ctx, string(p), logger)
	if errors.Is(err, ErrNoSchema) {
		return nil, fmt.Errorf("%s has no keelson data: check the names of the database and the schema", p)
	}
	if err != nil {
		return nil, err
	}
	sqllog.WarnOfSource(ctx, in.inspector, logger)
	return sharedlog.NewSource(ctx, &sharedlog.ReadOnly{Reads: in}, logger)
}

// Check implements driver.Offline. It checks one state of the data; instances may run
// meanwhile.
func (p Place) Check(ctx context.Context, progress check.Progress) (*check.Report, error) {
	return sqllog.ReportWarnings(func(logger *logrus.Entry) (*check.Report, error) { return p.check(ctx, progress, logger) })
}

func (p Place) check(ctx context.Context, progress check.Progress, logger *logrus.Entry) (*check.Report, error) {
	in, err := inspect(ctx, string(p), logger)
	if err != nil {
		return nil, err
	}
	tables := []string{"lessor", "renewal", "reader", "deadline", "name"}[:2+min(in.version, 3)] // versions 2 and 3 add one each
	return sqllog.Check(ctx, in.inspector, sqllog.CheckOptions{
		Driver: "postgres", Prefix: DefaultSchema + ".", Tables: tables,
		Refusal: in.log.set.monitor.Refusal(), Warnings: in.log.set.monitor.Warnings(), Progress: progress,
	})
}

// target writes the data of a schema.
type target struct{ ImportOptions }

// Target implements driver.Offline.
func (p Place) Target(cfg *driver.Config, replace bool) (datalog.Target, error) {
	if cfg.Cluster.InitialCluster != "" {
		return nil, cfg.Cluster.CheckShared("PostgreSQL")
	}
	return target{ImportOptions{URL: string(p), Replace: replace, ClusterID: cfg.ImportClusterID(), Name: cfg.ImportName, Logger: cfg.Logger}}, nil
}

// Check implements datalog.Target.
func (t target) Check(ctx context.Context) error {
	return importError(CheckImport(ctx, t.ImportOptions))
}

// Begin implements datalog.Target.
func (t target) Begin(ctx context.Context) (datalog.Import, error) {
	im, err := NewImporter(ctx, t.ImportOptions)
	if err != nil {
		return nil, importError(err)
	}
	return im, nil
}

// importError translates an error of an import to those of package datalog.
func importError(err error) error {
	switch {
	case errors.Is(err, ErrExists):
		return datalog.ErrExists
	case errors.Is(err, ErrInUse):
		return fmt.Errorf("%w: %w", datalog.ErrInUse, err)
	}
	return err
}
