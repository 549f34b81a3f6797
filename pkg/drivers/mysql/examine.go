package mysql

import (
	"context"
	"fmt"
	"strconv"
)

// heldTransactions is a history list that InnoDB's purge clears within seconds, unless it is held back.
const heldTransactions = 100_000

// All but the first need the optional PROCESS privilege.
const (
	showHistoryList   = "SHOW GLOBAL STATUS LIKE 'Innodb_history_list_length'" // MariaDB's
	selectHistoryList = "SELECT name, count FROM information_schema.innodb_metrics WHERE name = 'trx_rseg_history_len'"
	selectOldest      = "SELECT trx_mysql_thread_id, trx_started FROM information_schema.innodb_trx ORDER BY trx_started LIMIT 1"
)

// replicaWarning is no refusal, because each of two primaries replicates from the other.
const replicaWarning = "the database replicates from another server; unless that one also replicates from it, it never gets keelson's writes: " +
	"use the source, or promote this replica with STOP REPLICA"

// Examine reports a writable replica, and a purge that is held back.
func (c conn) Examine(ctx context.Context) (warnings []string, err error) {
	err = c.my.Raw(func(raw any) error {
		p := raw.(*preparedConn)
		follows, err := p.follows(ctx)
		if err != nil {
			return err
		}
		warnings, err = p.heldPurge(ctx)
		if follows {
			warnings = append(warnings, replicaWarning)
		}
		return err
	})
	return warnings, err
}

func (p *preparedConn) heldPurge(ctx context.Context) ([]string, error) {
	query := selectHistoryList
	if p.mariaDB {
		query = showHistoryList
	}
	rows, err := session{p}.optionalRows(ctx, query)
	if len(rows) == 0 {
		return nil, err
	}
	length, err := strconv.Atoi(rows[0][1])
	if length < heldTransactions {
		return nil, err
	}
	fix := "have an administrator look for a long transaction"
	rows, err = session{p}.optionalRows(ctx, selectOldest)
	if len(rows) > 0 {
		fix = fmt.Sprintf("the oldest transaction began at %s; if it is no longer needed, have an administrator run KILL %s", rows[0][1], rows[0][0])
	}
	return []string{fmt.Sprintf("InnoDB's purge is held back by %d transactions, so reads get slower and the database grows: %s", length, fix)}, err
}
