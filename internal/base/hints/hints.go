package hints

// The names of settings and commands, for messages about them.
const (
	HistoryFlag = "--history-retention"
	LazyFlag    = "--lazy-sync"
	Export      = "keelson export"
	KineMode    = "keelson kine"
)

// Hints about the retained history.
const (
	KeepOrDeleteHistory = ". Set --history-retention to keep it, or --history-retention=0 to delete it now"
	SameHistoryLimits   = ": give all servers the same --history-retention, --history-max-bytes and --history-events"
	SameRetention       = "; check that all servers have the same --history-retention"
	CheckHistory        = ": keelson check shows the cause"
	DeleteHistory       = ": fix the cause, and start keelson once with --history-retention=0"
)

// Hints about damaged or misplaced data.
const (
	CheckValue = ": keelson check says what to do"
	RepairCopy = "; to recover this copy, put its files into a directory under their original names, and run keelson repair on " +
		"that directory"
	RestoreInstead = ". If etcdutl restored it, the restore has no effect: use keelson snapshot restore instead (docs/restore.md)"
	CheckTables    = ": run keelson check for advice; if the whole database was lost, stop all servers and run keelson restore"
)

// Hints about shared databases.
const (
	TakeOverAgain = ": to take over again, start keelson kine"
	UseKineData   = ": to use that data, stop keelson before any client writes, and run keelson kine --endpoint=URL instead (see " +
		"docs/kine.md)"
	SaveAndRestore = "save the data with keelson snapshot save --offline, and restore it into a new schema or database"
	GrantRights    = `grant this role the privileges under "Rights" in docs/postgres.md`
)

// PlaintextDatabase follows the error of a database that offers no TLS. Its argument is the URL's parameter that accepts this.
const PlaintextDatabase = ": turn TLS on in the database. " +
	"To send all data unencrypted, add %s to its URL, or --allow-plaintext in kine mode"
