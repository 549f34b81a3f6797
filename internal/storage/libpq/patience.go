package libpq

// SetPatience turns off the server's time limits for the current transaction: a backup or
// an import lasts as long as its other end needs. It sets only limits that the server
// has; transaction_timeout exists since PostgreSQL 17. No setting outlives the
// transaction, so this works through poolers.
const SetPatience = `SELECT set_config(name, '0', true)
	FROM unnest(ARRAY['statement_timeout', 'lock_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout']) AS name
	WHERE current_setting(name, true) IS NOT NULL`
