package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// connect makes a connection outside the pool, in the same way as the pool does.
func (s *settings) connect(ctx context.Context) (*pgx.Conn, error) {
	config := s.pool.ConnConfig.Copy()
	if err := s.beforeConnect(ctx, config); err != nil {
		return nil, err
	}
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, withoutTLSProbe(err)
	}
	if err := s.afterConnect(ctx, c); err != nil {
		disconnect(c)
		return nil, err
	}
	return c, nil
}

// beforeConnect prepares c, a copy of the pool's configuration, for a new connection.
func (s *settings) beforeConnect(ctx context.Context, c *pgx.ConnConfig) error {
	avoidSessionState(c)
	if err := s.reload(c); err != nil {
		return err
	}
	s.addSession(c)
	s.step.Store("looking up and comparing the hosts")
	return s.selectHost(ctx, c)
}

// reload reads passwords, certificates and services again: they may have been renewed.
func (s *settings) reload(c *pgx.ConnConfig) error {
	fresh, err := s.latest.Read(s.url.Config, s.logger)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrURL, err)
	}
	all := targets(fresh.Copy())
	for _, target := range all {
		target.TLSConfig = s.monitor.Certificates.Observe(hostName(target), target.TLSConfig)
	}
	c.Host, c.Port, c.TLSConfig, c.Fallbacks = all[0].Host, all[0].Port, all[0].TLSConfig, all[1:]
	c.User, c.Password = fresh.User, fresh.Password
	c.LookupFunc, c.DialFunc, c.AfterNetConnect = fresh.LookupFunc, fresh.DialFunc, fresh.AfterNetConnect
	return nil
}

// session is the state of a connection. It belongs to whoever has the connection.
type session struct {
	opened, used time.Time
	prepares     bool // it keeps prepared statements; see proxy.go
	check        sqllog.SettingsCheck
	warning      string // the server's last one
	flush        *flush // nil unless one is in flight

	described map[string]*pgconn.StatementDescription // the statements of pipelined appends

	// appending stops pgx from sending a cancel request. pgx sends one for every
	// statement that it gives up.
	appending atomic.Bool
}

const sessionKey = "keelson"

func sessionOf(c *pgx.Conn) *session { return c.PgConn().CustomData()[sessionKey].(*session) }

func (s *session) touch() { s.used = time.Now() }

var errNoCancel = errors.New("an append is not cancelled")

// addSession gives the connection that c makes a session.
func (s *settings) addSession(c *pgx.ConnConfig) {
	own, dial := &session{opened: time.Now(), described: map[string]*pgconn.StatementDescription{}}, c.DialFunc
	c.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if own.appending.Load() { // it is connected already, so this is a cancel request
			return nil, errNoCancel
		}
		s.step.Store("connecting to " + address)
		conn, err := dial(ctx, network, address)
		if err == nil {
			s.step.Store("logging in at " + address)
		}
		return conn, err
	}
	c.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if castsDoubt(n) {
			own.warning = n.Message
		}
	}
	c.AfterConnect = func(_ context.Context, pc *pgconn.PgConn) error {
		pc.CustomData()[sessionKey] = own
		return nil
	}
}
