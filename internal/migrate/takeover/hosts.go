package takeover

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// selectPrimary returns no row on a logical replica. The start time identifies a server that has several addresses.
const selectPrimary = `SELECT extract(epoch FROM pg_postmaster_start_time())::text,
	EXISTS (SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass('kine') AND attname = '` + fencedName + `')
	WHERE NOT EXISTS (SELECT 1 FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid WHERE subenabled AND datname = current_database())`

// checkOnePrimary fails if several servers accept writes, as when an old primary is back after a
// failover. The driver would pick the first, and keelson can compare only its own data, not kine's.
// If every table is fenced, kine has no newer writes, and that comparison suffices.
func checkOnePrimary(ctx context.Context, config *pgx.ConnConfig) error {
	hosts := map[string][]*pgconn.FallbackConfig{} // with and without TLS
	for _, f := range append([]*pgconn.FallbackConfig{{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}}, config.Fallbacks...) {
		address := net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port)))
		hosts[address] = append(hosts[address], f)
	}
	if len(hosts) == 1 {
		return nil
	}
	primaries, allFenced := map[string]string{}, true
	for _, address := range slices.Sorted(maps.Keys(hosts)) {
		one, ways := config.Copy(), hosts[address]
		one.Host, one.Port, one.TLSConfig, one.Fallbacks = ways[0].Host, ways[0].Port, ways[0].TLSConfig, ways[1:]
		conn, err := pgx.ConnectConfig(ctx, one)
		if err != nil { // it is down, or read-only
			continue
		}
		var started string
		var isFenced bool
		if conn.QueryRow(ctx, selectPrimary).Scan(&started, &isFenced) == nil {
			primaries[started], allFenced = address, allFenced && isFenced
		}
		_ = conn.Close(ctx) // nothing was written
	}
	if len(primaries) < 2 || allFenced {
		return nil
	}
	return fmt.Errorf("the database hosts %s accept writes, and each may have kine's newest data: stop every host except the real primary",
		strings.Join(slices.Sorted(maps.Values(primaries)), " and "))
}
