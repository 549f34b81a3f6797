package libpq

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// use says how a parameter is handled.
type use int

const (
	toServer use = iota // a setting of the server, like every name that is not listed below
	toPgx               // pgx handles it like libpq
	here                // this package handles it
	ignored             // it has no effect here, and ignoring it makes nobody less safe
)

// uses has the parameters of libpq (PostgreSQL 15 to 18) and of pgx.
var uses = map[string]use{
	"host": here, "hostaddr": here, "port": here, "dbname": here, "user": here,
	"password": here, "passfile": here, "password_file": here,
	"service": here, "servicefile": here,
	"load_balance_hosts": here,
	"requirepeer":        here,
	"gssencmode":         here, // pgx does not support it: require is refused
	"replication":        here, // pgx does not support it
	"sslpassword":        here,
	"sslcrl":             here, "sslcrldir": here,
	"ssl_min_protocol_version": here, "ssl_max_protocol_version": here,
	"keepalives": here, "keepalives_idle": here, "keepalives_interval": here, "keepalives_count": here,
	"application_name": here, "fallback_application_name": here,
	"client_encoding": here, // pgx needs UTF8

	"connect_timeout": toPgx, "target_session_attrs": toPgx,
	"sslmode": toPgx, "sslnegotiation": toPgx, "sslrootcert": toPgx, "sslcert": toPgx, "sslkey": toPgx, "sslcertmode": toPgx, "sslsni": toPgx,
	"channel_binding": toPgx, "require_auth": toPgx, "min_protocol_version": toPgx, "max_protocol_version": toPgx,
	"krbsrvname": toPgx, "krbspn": toPgx,
	"default_query_exec_mode": toPgx, "statement_cache_capacity": toPgx, "description_cache_capacity": toPgx,

	"tcp_user_timeout": ignored, // every call has its own deadline
	"sslcompression":   ignored, "sslkeylogfile": ignored, "tty": ignored,
	"gsslib": ignored, "gssdelegation": ignored,
	"scram_client_key": ignored, "scram_server_key": ignored,
	"oauth_issuer": ignored, "oauth_client_id": ignored, "oauth_client_secret": ignored, "oauth_scope": ignored,
}

func isKnown(name string) bool {
	_, ok := uses[name]
	return ok || name == "ssl" || name == "database"
}

// environment has the variables of libpq that have an effect here, and PGSSLPASSWORD of
// pgx.
var environment = map[string]string{
	"PGHOST": "host", "PGHOSTADDR": "hostaddr", "PGPORT": "port", "PGDATABASE": "dbname", "PGUSER": "user",
	"PGPASSWORD": "password", "PGPASSFILE": "passfile", "PGSERVICE": "service", "PGSERVICEFILE": "servicefile",
	"PGAPPNAME": "application_name", "PGOPTIONS": "options", "PGTZ": "timezone",
	"PGCONNECT_TIMEOUT": "connect_timeout", "PGTARGETSESSIONATTRS": "target_session_attrs", "PGLOADBALANCEHOSTS": "load_balance_hosts",
	"PGSSLMODE": "sslmode", "PGSSLNEGOTIATION": "sslnegotiation", "PGSSLROOTCERT": "sslrootcert", "PGSSLCERT": "sslcert",
	"PGSSLKEY": "sslkey", "PGSSLPASSWORD": "sslpassword", "PGSSLCERTMODE": "sslcertmode", "PGSSLSNI": "sslsni",
	"PGSSLCRL": "sslcrl", "PGSSLCRLDIR": "sslcrldir",
	"PGSSLMINPROTOCOLVERSION": "ssl_min_protocol_version", "PGSSLMAXPROTOCOLVERSION": "ssl_max_protocol_version",
	"PGMINPROTOCOLVERSION": "min_protocol_version", "PGMAXPROTOCOLVERSION": "max_protocol_version",
	"PGCHANNELBINDING": "channel_binding", "PGREQUIREAUTH": "require_auth", "PGREQUIREPEER": "requirepeer",
	"PGGSSENCMODE": "gssencmode", "PGKRBSRVNAME": "krbsrvname",
}

// settings has all parameters, wherever they come from.
type settings map[string]string

// check refuses settings that are impossible, or less safe than they look.
func (s settings) check() error {
	switch mode := s["gssencmode"]; mode {
	case "", "disable", "prefer":
	case "require":
		return errors.New("gssencmode=require is not supported: use TLS with sslmode=verify-full")
	default:
		return errors.New("gssencmode: use disable or prefer")
	}
	switch s["load_balance_hosts"] {
	case "", "disable", "random":
	default:
		return errors.New("load_balance_hosts: use disable or random")
	}
	switch strings.ToLower(s["replication"]) {
	case "", "false", "off", "no", "0":
	default:
		return errors.New("replication: remove it: a replication connection accepts no queries")
	}
	for _, name := range []string{"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "connect_timeout"} {
		if value := s[name]; value != "" {
			if _, err := strconv.Atoi(strings.TrimSpace(value)); err != nil {
				return fmt.Errorf("%s is not a number", name)
			}
		}
	}
	return nil
}

// number returns the parameter name if it is a number above 0; else it returns otherwise.
func (s settings) number(name string, otherwise int) int {
	if n, err := strconv.Atoi(strings.TrimSpace(s[name])); err == nil && n > 0 {
		return n
	}
	return otherwise
}
