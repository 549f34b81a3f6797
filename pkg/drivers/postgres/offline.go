package postgres

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// advisoryLock returns the number of the lock with that name.
func advisoryLock(name string) int64 {
	lock := fnv.New64a()
	_, _ = lock.Write([]byte(name)) // never fails
	return int64(lock.Sum64())
}

// Source implements driver.Offline. The data is one state of the database.
func (p Place) Source(ctx context.Context, opt driver.SourceOptions) (snapshot.Source, error) {
	if set, err := parseURL(string(p)); err == nil { // else Inspect says why
		sqllog.LogWarnings(opt.Logger, set.warnings)
	}
	in, err := Inspect(ctx, string(p), opt.Logger)
	if errors.Is(err, ErrNoSchema) {
		return nil, fmt.Errorf("%s has no keelson data: check the names of the database and the schema", p)
	}
	if err != nil {
		return nil, err
	}
	if err := in.keepDurable(ctx); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return sqllog.NewSource(ctx, in.inspector, opt)
}

// Check implements driver.Offline. It checks one state of the data; instances may run
// meanwhile.
func (p Place) Check(ctx context.Context, progress check.Progress) (*check.Report, error) {
	return sqllog.Check(ctx, progress, p.subject)
}

func (p Place) subject(ctx context.Context, logger *logrus.Entry) (sqllog.Subject, error) {
	in, err := Inspect(ctx, string(p), logger)
	if err != nil {
		return sqllog.Subject{}, err
	}
	return sqllog.Subject{
		Inspector: in.inspector, Driver: "postgres", Prefix: defaultSchema + ".", Settings: in.log.set.monitor.Latest(),
		Tables: []string{"lessor", "renewal", "reader", "deadline", "name"}[:2+min(in.version, 3)], // versions 2 and 3 add one each
	}, nil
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
	case errors.Is(err, errInUse):
		return fmt.Errorf("%w: %w", datalog.ErrInUse, err)
	}
	return err
}
