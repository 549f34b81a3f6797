package mysql

import (
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const selectStatusTable = "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'keelson_status'"

var rosterSQL = sqllog.RosterSQL{
	Reports: "SELECT r.instance, GREATEST(0, h.newest - r.seq), TIMESTAMPDIFF(MICROSECOND, r.at, UTC_TIMESTAMP(6)) / 1e6, " +
		"l.holder = r.instance AND l.until > UTC_TIMESTAMP(6) FROM keelson_reader r, keelson_log h, keelson_lessor l " +
		"WHERE h.seq = 0 AND r.at > UTC_TIMESTAMP(6) - INTERVAL 1 HOUR",
	Facts: "SELECT instance, facts FROM keelson_status",
	Notes: "SELECT facts FROM keelson_status WHERE instance LIKE ? AND instance <> ?" +
		" AND ABS(TIMESTAMPDIFF(SECOND, at, UTC_TIMESTAMP(6))) < ?",
	Create: "CREATE TABLE IF NOT EXISTS keelson_status (instance VARBINARY(64) NOT NULL PRIMARY KEY, facts BLOB NOT NULL, at DATETIME(6) NOT NULL) ENGINE=InnoDB",
	Put:    "INSERT INTO keelson_status VALUES (?, ?, UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE facts = VALUES(facts), at = VALUES(at)",
	Prune:  "DELETE FROM keelson_status WHERE at < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR",
}
