package postgres

import (
	"context"
	"fmt"
)

// Each write leaves an old version of the head row, and reads all those that cannot be removed yet.
// heldWrites of them take heldBytes, and add about 0.2 ms.
const (
	heldWrites = 5000
	heldBytes  = 100 * heldWrites
)

const (
	selectHeadSize = "SELECT pg_relation_size('keelson.head')"

	// selectHolder returns the oldest holder of row versions, its age in transactions, and how to end
	// it. Every role sees these columns. Each snapshot is as old as the oldest running transaction of
	// any database, so that one ranks first. keelson's own snapshots end by themselves.
	selectHolder = `SELECT holder, age::bigint, fix FROM (
			SELECT 1, format('the prepared transaction %L in the database %s', gid, database), age(transaction),
				format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts
			UNION ALL SELECT CASE WHEN backend_xid IS NULL THEN 4 ELSE 2 END,
				format('%s in session %s of the role %s', CASE WHEN datname IS NULL THEN 'a standby' ELSE 'a transaction' END, pid, usename),
				greatest(age(backend_xid), CASE WHEN coalesce(datname = current_database(), true) THEN age(backend_xmin) END),
				format('SELECT pg_terminate_backend(%s)', pid)
			FROM pg_stat_activity WHERE usename IS NOT NULL AND NOT starts_with(coalesce(query, ''), '` + ownMark + `')
			UNION ALL SELECT 3, format('the replication slot %s', slot_name), age(xmin),
				format('SELECT pg_drop_replication_slot(%L)', slot_name) FROM pg_replication_slots
		) AS holders (rank, holder, age, fix) WHERE age >= $1 ORDER BY age DESC, rank LIMIT 1`

	selectDeadHeads = "SELECT pg_stat_get_dead_tuples('keelson.head'::regclass)"
)

// Examine reports a vacuum that is held back.
func (c conn) Examine(ctx context.Context) (warnings []string, err error) {
	if isCockroach(c.pg) {
		return nil, nil
	}
	var size, age int64
	err = c.QueryRow(ctx, selectHeadSize).Scan(&size)
	if err != nil || size < heldBytes {
		return nil, err
	}
	const held = "vacuum is held back, so writes get slower and the database grows: "
	var holder, fix string
	err = c.Each(ctx, selectHolder, []any{heldWrites}, []any{&holder, &age, &fix}, func() error {
		warnings = append(warnings, fmt.Sprintf(held+"%s keeps the row versions of the last %d transactions; "+
			"if it is no longer needed, have an administrator run %s", holder, age, fix))
		return nil
	})
	if !isCode(err, codeNoPrivilege) {
		return warnings, err
	}
	var dead int64
	err = c.QueryRow(ctx, selectDeadHeads).Scan(&dead)
	if dead >= heldWrites {
		warnings = append(warnings, held+"have an administrator look for a long transaction or an unused replication slot")
	}
	return warnings, err
}
