package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// History implements driver.Offline.
func (p Place) History() archive.Blobs {
	set, err := parseURL(string(p))
	if err != nil {
		return nil // Open says why
	}
	primary, anyHost := newConnector(set, nil, false), newConnector(set, nil, true)
	reader := &sqllog.HistoryReader{
		Open: func(standby bool) (*sql.DB, error) {
			if standby {
				return anyHost.open(1, 1), nil
			}
			return primary.open(1, 1), nil
		},
		SQL: historyReadSQL,
	}
	return history{reader, &sqllog.HistoryWriter{Open: func(context.Context) (*sqllog.Log, error) { return quietLog(set).core, nil }}}
}

// quietLog returns a log that logs nothing, and does not create the database.
func quietLog(set *settings) *Log {
	l := newLog(set, Options{Logger: sqllog.Quiet()})
	l.connector.create = false
	return l
}

// Source implements driver.Offline. The data is one state of the database.
func (p Place) Source(ctx context.Context, opt driver.SourceOptions) (snapshot.Source, error) {
	if set, err := parseURL(string(p)); err == nil { // else Inspect says why
		sqllog.LogWarnings(opt.Logger, set.warnings())
	}
	in, err := Inspect(ctx, string(p), opt.Logger)
	if errors.Is(err, ErrNoData) {
		return nil, fmt.Errorf("%s has no keelson data: check the name of the database", p)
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
	tables := []string{"lessor", "renewal", "reader", "deadline", "name"}
	return sqllog.Subject{Inspector: in.inspector, Driver: "mysql", Prefix: "keelson_", Tables: tables, Settings: p.judge(ctx, false)}, nil
}

// judge connects as a server would, and returns its warnings and the error for a setting that it would refuse.
// An unavailable or read-only database is an error only for a writer: Check also works on a replica.
func (p Place) judge(ctx context.Context, writer bool) sqllog.Findings {
	set, err := parseURL(string(p))
	if err != nil {
		return sqllog.Findings{Refusal: err}
	}
	l := quietLog(set)
	defer func() { _ = l.Close() }()    // it is open
	_ = lookup.Await(ctx, set.hosts...) // errors recur below
	ctx, cancel := context.WithTimeout(ctx, 3*connectTimeout)
	defer cancel()
	c, err := l.pool.Conn(ctx)
	if err == nil {
		err = errors.Join(l.checkServer(ctx, c), c.Close())
	}
	found := l.connector.monitor.Latest()
	if len(found.Warnings) == 0 { // perhaps no connection was admitted
		found.Warnings = set.warnings()
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrUnsuited):
		found.Refusal = err
	case writer && isTransient(err):
		found.Refusal = l.core.Unavailable(err)
	case errors.Is(err, errReadOnly):
		found.Warnings = append(found.Warnings, sqllog.ReadOnlyWarning)
	case found.Refusal == nil:
		found.Warnings = append(found.Warnings, "the database's settings were not checked, because connecting as a server failed: "+err.Error())
	}
	return found
}

// target writes the data of a database.
type target struct {
	url     string
	replace bool // replace existing data, even while instances run on it
	logger  *logrus.Entry

	clusterID uint64 // 0: the ID stays
	name      string // empty: a random one
}

// Target implements driver.Offline.
func (p Place) Target(cfg *driver.Config, replace bool) (datalog.Target, error) {
	if cfg.Cluster.InitialCluster != "" {
		return nil, cfg.Cluster.CheckShared("MySQL")
	}
	return target{url: string(p), replace: replace, clusterID: cfg.ImportClusterID(), name: cfg.ImportName, logger: cfg.Logger}, nil
}
