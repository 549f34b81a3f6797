package libpq

import (
	"cmp"
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

// Config makes the configuration of a connection. It reads all files that the URL, the
// service and the environment name.
func (u *URL) Config() (*pgx.ConnConfig, error) {
	s, err := u.settings()
	if err != nil {
		return nil, err
	}
	hosts, err := s.hosts()
	if err != nil {
		return nil, err
	}
	var c *pgx.ConnConfig
	var places []*pgconn.FallbackConfig
	for i := range hosts {
		one, err := s.parse(&hosts[i])
		if err != nil {
			return nil, err
		}
		c = cmp.Or(c, one)
		at := cmp.Or(hosts[i].address, one.Host)
		places = append(places, &pgconn.FallbackConfig{Host: at, Port: one.Port, TLSConfig: one.TLSConfig})
		for _, f := range one.Fallbacks {
			places = append(places, &pgconn.FallbackConfig{Host: at, Port: f.Port, TLSConfig: f.TLSConfig})
		}
	}
	if err := s.secure(places); err != nil {
		return nil, err
	}
	c.Host, c.Port, c.TLSConfig, c.Fallbacks = places[0].Host, places[0].Port, places[0].TLSConfig, places[1:]
	c.Database = cmp.Or(c.Database, c.User)
	c.RuntimeParams = s.runtime()
	c.LookupFunc, c.DialFunc = lookup.Host, s.dial()
	if fips140.Enforced() { // MD5 would panic
		c.RequireAuth = cmp.Or(c.RequireAuth, "!md5")
	}
	if s["load_balance_hosts"] == "random" {
		c.LookupFunc = lookupRandom
	}
	return c, s.signIn(c, hosts)
}

// PoolConfig makes the configuration of a pool, which also has the parameters pool_… of
// pgx.
func (u *URL) PoolConfig() (*pgxpool.Config, error) {
	c, err := u.Config()
	if err != nil {
		return nil, err
	}
	s, err := u.settings()
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(s, func(name, _ string) bool {
		return !strings.HasPrefix(name, "pool_") && !strings.HasPrefix(name, "service")
	})
	s["host"] = "/" // without TLS
	pool, err := pgxpool.ParseConfig(s.String())
	if err != nil {
		return nil, reason(err)
	}
	pool.ConnConfig = c
	return pool, nil
}

// settings collects the parameters of the URL, the service and the environment.
func (u *URL) settings() (settings, error) {
	s, _, err := u.collect()
	return s, err
}

// collect is settings, and also returns the service.
func (u *URL) collect() (_ settings, found service, err error) {
	s := maps.Clone(settings(u.Defaults))
	home, _ := os.UserHomeDir()
	s["servicefile"] = filepath.Join(home, ".pg_service.conf")
	s["passfile"] = filepath.Join(home, ".pgpass")
	for variable, name := range environment {
		if value := os.Getenv(variable); value != "" {
			s[name] = value
		}
	}
	named := maps.Clone(s)
	maps.Copy(named, u.Params)
	if named["service"] != "" {
		if found, err = findService(named["servicefile"], named["service"]); err != nil {
			return nil, found, err
		}
		for name, value := range found.params {
			if name == "database" {
				name, value = "dbname", cmp.Or(found.params["dbname"], value)
			}
			s[name] = value
		}
		s["servicefile"] = found.file
	}
	file := cmp.Or(u.Params["servicefile"], s["servicefile"])
	maps.Copy(s, u.Params)
	s["servicefile"] = file
	if strings.HasPrefix(os.Getenv("PGREQUIRESSL"), "1") { // the predecessor of PGSSLMODE
		s["sslmode"] = cmp.Or(s["sslmode"], os.Getenv("PGSSLMODE"), "require")
	}
	if ca, named := u.Params["sslrootcert"]; named && ca == "" {
		return nil, found, errors.New("sslrootcert is empty: name the CA's file, or remove the parameter")
	}
	return s, found, s.check()
}

// host is one of the hosts to try.
type host struct {
	name, port string
	address    string // hostaddr, the address to connect to; if empty, name is looked up
}

// isLocal reports whether the connection stays on this machine.
func (h *host) isLocal() bool {
	at := cmp.Or(h.address, h.name)
	return at == "" || strings.HasPrefix(at, "/") || endpoint.IsLoopback(at)
}

// hosts returns the hosts in the order in which they are tried.
func (s settings) hosts() ([]host, error) {
	names, ports := strings.Split(s["host"], ","), strings.Split(s["port"], ",")
	addresses := strings.Split(s["hostaddr"], ",")
	switch {
	case s["hostaddr"] == "":
		addresses = make([]string, len(names))
	case s["host"] == "":
		names = make([]string, len(addresses))
	case len(names) != len(addresses):
		return nil, fmt.Errorf("%d hosts and %d addresses (hostaddr): name the same number of both", len(names), len(addresses))
	}
	if len(ports) == 1 {
		ports = slices.Repeat(ports, len(names))
	}
	if len(ports) != len(names) {
		return nil, fmt.Errorf("%d hosts and %d ports: name one port, or one for each host", len(names), len(ports))
	}
	all := make([]host, len(names))
	for i := range all {
		h := host{name: cmp.Or(names[i], addresses[i]), port: strings.TrimSpace(ports[i]), address: addresses[i]}
		if h.address != "" && net.ParseIP(strings.Split(h.address, "%")[0]) == nil {
			return nil, errors.New("hostaddr is not an IP address")
		}
		if !strings.HasPrefix(h.name, "/") && strings.ContainsAny(h.name, " !\"#$&'()*+/;<=>?@[\\]^`{|}~\t\r\n") {
			if h.name != strings.TrimSpace(h.name) {
				return nil, errSpace
			}
			return nil, errHost
		}
		all[i] = h
	}
	if s["load_balance_hosts"] == "random" {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	return all, nil
}

// lookupRandom implements load_balance_hosts=random for the addresses of one host.
func lookupRandom(ctx context.Context, name string) ([]string, error) {
	addresses, err := lookup.Host(ctx, name)
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	return addresses, err
}

// parse lets pgx handle the parameters that it handles like libpq. pgx gets no password,
// so its errors cannot show one.
func (s settings) parse(h *host) (*pgx.ConnConfig, error) {
	known := settings{"host": h.name, "port": h.port, "user": s["user"], "dbname": s["dbname"], "sslpassword": ""}
	byAddress := h.address != "" && strings.HasPrefix(h.name, "/")
	if byAddress { // the connection uses TCP, but pgx would turn TLS off for a socket
		known["host"] = h.address
	}
	for name, value := range s {
		if uses[name] == toPgx && value != "" || name == "service" || name == "servicefile" {
			known[name] = value
		}
	}
	if s["sslmode"] == "" && !h.isLocal() { // libpq would fall back to plain text
		known["sslmode"] = "require"
	}
	if s["connect_timeout"] != "" { // libpq takes a negative value for 0
		known["connect_timeout"] = fmt.Sprint(s.number("connect_timeout", 0))
	}
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey"} {
		if err := smallfile.Check(s[name], smallfile.MaxPEM); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := smallfile.Check(s["passfile"], smallfile.MaxText); err != nil { // pgx reads PGPASSFILE by itself
		return nil, fmt.Errorf("passfile: %w", err)
	}
	c, err := pgx.ParseConfigWithOptions(known.String(), pgx.ParseConfigOptions{ParseConfigOptions: pgconn.ParseConfigOptions{
		GetSSLPassword: func(context.Context) string { return s["sslpassword"] },
	}})
	if err != nil {
		home, _ := os.UserHomeDir() // without one, there is no default key
		if err = reason(err); strings.Contains(err.Error(), "key") {
			err = smallfile.ExplainKey(cmp.Or(s["sslkey"], filepath.Join(home, ".postgresql", "postgresql.key")), err)
		}
		return nil, err
	}
	if h.port = fmt.Sprint(c.Port); !byAddress {
		h.name = c.Host
	}
	return c, nil
}

// String returns the settings as name='value' name='value'.
func (s settings) String() string {
	var b strings.Builder
	for name, value := range s {
		fmt.Fprintf(&b, "%s='%s' ", name, strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value))
	}
	return b.String()
}

// reason removes from an error of pgx the text that pgx could not parse. The user did not
// write that text.
func reason(err error) error {
	parse, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return err
	}
	if cause := parse.Unwrap(); cause != nil {
		return cause
	}
	text := err.Error()
	_, text, _ = strings.Cut(text[strings.LastIndexByte(text, '`')+1:], ": ")
	if text == "invalid port" {
		return errPort
	}
	return errors.New(text)
}

// runtime returns the settings that each connection sends to the server. A pooler refuses
// settings that it does not know, so only name and encoding are added to those that the
// user has set.
func (s settings) runtime() map[string]string {
	params := map[string]string{"client_encoding": "UTF8"} // pgx reads no other encoding
	for name, value := range s {
		if _, known := uses[name]; !known && !strings.HasPrefix(name, "pool_") {
			params[name] = value
		}
	}
	if name := cmp.Or(s["application_name"], s["fallback_application_name"]); name != "" {
		params["application_name"] = name
	}
	return params
}

// dial returns the function that connects to an address. By default, a server that has
// vanished is noticed within 25 s.
func (s settings) dial() pgconn.DialFunc {
	dialer := &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable:   true,
		Idle:     time.Duration(s.number("keepalives_idle", 10)) * time.Second,
		Interval: time.Duration(s.number("keepalives_interval", 5)) * time.Second,
		Count:    s.number("keepalives_count", 3),
	}}
	if s["keepalives"] == "0" {
		dialer = &net.Dialer{KeepAlive: -1}
	}
	peer := s["requirepeer"]
	if peer == "" {
		return dialer.DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dialer.DialContext(ctx, network, address)
		if unix, ok := c.(*net.UnixConn); ok && err == nil {
			if err := checkPeer(unix, peer); err != nil {
				return nil, errors.Join(err, c.Close())
			}
		}
		return c, err
	}
}

// signIn sets the password. In the password file each host may have its own.
func (s settings) signIn(c *pgx.ConnConfig, hosts []host) error {
	passwords := make(map[string]string)
	for i, h := range hosts {
		password, err := s.password(h, c.Database, c.User)
		if err != nil {
			return err
		}
		if i == 0 {
			c.Password = password
		}
		passwords[pgconnAddress(cmp.Or(h.address, h.name), h.port)] = password
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(passwords)), func(p string) bool { return p != c.Password }) {
		return nil
	}
	// pgx has one password for all hosts. It reads the password after it has connected,
	// so the right one can be set then.
	var names sync.Map // name by address
	resolve := c.LookupFunc
	c.LookupFunc = func(ctx context.Context, name string) ([]string, error) {
		addresses, err := resolve(ctx, name)
		for _, address := range addresses {
			names.Store(address, name)
		}
		return addresses, err
	}
	c.AfterNetConnect = func(_ context.Context, c *pgconn.Config, conn net.Conn) (net.Conn, error) {
		at := conn.RemoteAddr().String()
		if address, port, err := net.SplitHostPort(at); err == nil && conn.RemoteAddr().Network() != "unix" {
			if name, ok := names.Load(address); ok {
				at = pgconnAddress(name.(string), port)
			}
		}
		c.Password = passwords[at]
		return conn, nil
	}
	return nil
}
