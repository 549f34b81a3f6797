package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
)

// selectHost restricts c to the host with the newest data.
func (s *settings) selectHost(ctx context.Context, c *pgx.ConnConfig) error {
	var hosts []string
	for _, target := range targets(c) {
		if host := hostName(target); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	host, err := s.selector.Select(ctx, hosts)
	if err != nil {
		return err
	}
	return restrict(c, host)
}

// targets returns the connection attempts of c. A host may have two: with TLS and without.
func targets(c *pgx.ConnConfig) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func hostName(target *pgconn.FallbackConfig) string {
	_, address := pgconn.NetworkAddress(target.Host, target.Port)
	return address
}

func restrict(c *pgx.ConnConfig, host string) error {
	left := slices.DeleteFunc(targets(c), func(target *pgconn.FallbackConfig) bool { return hostName(target) != host })
	if len(left) == 0 {
		return fmt.Errorf("the service file no longer names %s", host)
	}
	c.Host, c.Port, c.TLSConfig, c.Fallbacks = left[0].Host, left[0].Port, left[0].TLSConfig, left[1:]
	return nil
}

// allowStandby is for callers that only read. target_session_attrs still applies.
func (s *settings) allowStandby() {
	s.pool.ConnConfig.ValidateConnect, s.selector.Replicas = s.attrs, true
}

// Busy implements hostselect.Prober.
func (*settings) Busy(err error) bool { return classifier{}.Class(err).Busy }

// Probe implements hostselect.Prober.
func (s *settings) Probe(ctx context.Context, host string) (*hostselect.Probe, error) {
	config := s.pool.ConnConfig.Copy()
	config.ValidateConnect, config.DefaultQueryExecMode = nil, pgx.QueryExecModeExec // works behind any pooler
	if err := s.reload(config); err != nil {
		return nil, err
	}
	if err := restrict(config, host); err != nil {
		return nil, err
	}
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	var readOnly string
	if err = libpq.Prepare(ctx, c); err == nil {
		err = c.QueryRow(ctx, "SHOW transaction_read_only").Scan(&readOnly)
	}
	var promotion string
	if err == nil && readOnly == "off" {
		promotion, err = s.promotion(ctx, c)
	}
	if err != nil {
		disconnect(c)
		return nil, err
	}
	var q sqllog.Querier = conn{c, &Log{set: s}}
	p := &hostselect.Probe{Close: func() { disconnect(c) }, Unwritable: subscriberError(promotion)}
	if readOnly != "off" {
		q, p.Unwritable = standbyConn{q}, errReadOnly
	}
	p.Reader = sqllog.HostReader{
		Querier: q, Errors: classifier{}, CountersSQL: selectCounters, LineageSQL: selectLineage, InstancesSQL: selectInstances,
	}
	// An unwanted standby stays in the comparison, since it may show that the primary is stale.
	if s.selector.Replicas && s.attrs != nil && readOnly == "off" {
		if err := s.attrs(ctx, c.PgConn()); !errors.As(err, new(*pgconn.NotPreferredError)) {
			p.Excluded = err
		}
	}
	return p, nil
}

// standbyConn names the isolation level of each query, because a hot standby refuses
// default_transaction_isolation=serializable. A session setting would not work behind a pooler.
type standbyConn struct{ sqllog.Querier }

func (c standbyConn) QueryRow(ctx context.Context, query string, args ...any) sqllog.Row {
	return sqllog.RowFunc(func(dest ...any) error {
		return c.Transaction(ctx, func() error { return c.Querier.QueryRow(ctx, query, args...).Scan(dest...) })
	})
}
