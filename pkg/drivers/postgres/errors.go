package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// The sentinels of Open, besides those of package eventlog.
var (
	// ErrURL: the URL cannot be used. The message does not repeat it.
	ErrURL = errors.New("postgres: URL")

	// ErrNewer: the schema was made by a newer keelson. It was not touched.
	ErrNewer = eventlog.Sentinel("postgres: the schema was made by a newer keelson", eventlog.ErrNewer)

	// ErrNotDurable: the database does not make commits durable.
	ErrNotDurable = errors.New("postgres: commits are not durable")
)

// The sentinels of NewImporter.
var (
	// ErrExists: the schema has data, which the import must not replace.
	ErrExists = errors.New("postgres: the schema already has data")

	// errInUse: keelson servers run on the schema.
	errInUse = errors.New("postgres: in use")
)

// ErrNoSchema: the schema does not exist, or keelson did not make it.
var ErrNoSchema = errors.New("postgres: the database has no such keelson schema")

// ErrNotLessor: another instance expires leases, or none does.
var ErrNotLessor = errors.New("postgres: this instance does not expire leases")

// ErrUnavailable: the database did not answer in time. A later call may succeed.
var ErrUnavailable = fmt.Errorf("postgres: %w", driver.ErrUnavailable)

// ErrLost: the database has lost batches that it had acknowledged, as after a failover to
// a standby that was behind. Errors wrap it and eventlog.ErrFailed: this process has seen
// batches that do not exist any more.
var ErrLost = eventlog.Sentinel("postgres: the database has lost acknowledged batches", eventlog.ErrLost)

// PostgreSQL's error codes (appendix A of its manual).
const (
	codeDuplicate            = "23505"
	codeReadOnly             = "25006"
	codeIdleTransaction      = "25P03" // the client was silent for too long
	codeSerializationFailure = "40001"
	codeCompletionUnknown    = "40003"
	codeDeadlock             = "40P01"
	codeLockNotAvailable     = "55P03"
	codeNoPrivilege          = "42501"
	codeNoFunction           = "42883"
	codeNotSupported         = "0A000"
	codeNoTable              = "42P01"
	codeNoColumn             = "42703"
	codeTypeMismatch         = "42804"
	codeNoSchema             = "3F000"
	codeTooManyConnections   = "53300"
	codeTempFileLimit        = "53400"
	codeCannotConnectNow     = "57P03"
	codeQueryCanceled        = "57014"
	codeLimitExceeded        = "54000" // among others: the queue of notifications is full
	codeStatementName        = "26000" // a pooler has lost a prepared statement
	codeStatementExists      = "42P05" // a pooler has a prepared statement of another client
	codeInternal             = "XX000"

	classConnection    = "08"
	classAuthorization = "28"
	classResources     = "53"
	classIntervention  = "57"
	classDamage        = "XX"
)

// classifier implements sqllog.Errors.
type classifier struct{}

func (classifier) Class(err error) sqllog.Class {
	e := serverError(err)
	standby, silent := isCode(err, codeReadOnly) || errors.Is(err, errReadOnly), e == nil && pgconn.Timeout(err)
	return sqllog.Class{
		Final: isFinal(err), Transient: isTransient(err), NotDone: notDone(err),
		Outdated: standby || silent,
		Damage:   e != nil && strings.HasPrefix(e.Code, classDamage) && !isGatewayRefusal(err),
		NoTables: isCode(err, codeNoTable) || isCode(err, codeNoSchema), Busy: e != nil && isBusy(e) || isGatewayRefusal(err),
		Unauthorized: e != nil && strings.HasPrefix(e.Code, classAuthorization),
	}
}

// isGatewayRefusal reports whether a gateway has no session to offer. Those of Neon and Supabase
// use XX000 for that: at login, or when they end a connection. Unlike PostgreSQL, they name no routine.
func isGatewayRefusal(err error) bool {
	e := serverError(err)
	return e != nil && e.Code == codeInternal && (errors.As(err, new(*pgconn.ConnectError)) || e.Severity == "FATAL" && e.Routine == "")
}

// isBusy reports whether a refusal to connect passes by itself.
func isBusy(e *pgconn.PgError) bool {
	if e.Code == codeCannotConnectNow {
		// Such a standby never accepts connections. A primary in crash recovery gives other details,
		// unless it also has hot_standby=off. Only the text differs, so a translated one counts as
		// busy: the start is then refused with advice, which risks no data.
		return e.Detail != "Hot standby mode is disabled."
	}
	// PgBouncer has one code for all its errors.
	return e.Code == codeTooManyConnections || strings.HasPrefix(e.Code, classConnection) &&
		(strings.Contains(e.Message, "no more connections") || strings.Contains(e.Message, "connections exceeded") || e.Message == "query_wait_timeout")
}

func (classifier) Wrap(err error) error { return classify(err) }

// serverError returns the server's own error in err, or nil.
func serverError(err error) *pgconn.PgError {
	e, _ := errors.AsType[*pgconn.PgError](err)
	return e
}

// isCode reports whether err is the server's error with that code.
func isCode(err error, code string) bool {
	e := serverError(err)
	return e != nil && e.Code == code
}

// isTransient reports whether the same call may succeed soon: the connection was lost, or
// the server has a temporary problem.
func isTransient(err error) bool {
	if _, ok := errors.AsType[*pgconn.ParseConfigError](err); ok || isFinal(err) || errors.Is(err, ErrUnavailable) {
		return false
	}
	e := serverError(err)
	if e == nil {
		return !errors.Is(err, context.Canceled)
	}
	switch e.Code {
	case codeReadOnly, codeSerializationFailure, codeCompletionUnknown, codeDeadlock, codeLockNotAvailable,
		codeStatementName, codeStatementExists, codeIdleTransaction:
		return true
	}
	switch e.Code[:2] {
	case classConnection, classResources, classIntervention:
		return true
	}
	return isGatewayRefusal(err)
}

// isFinal reports whether err is a sentinel for which a retry cannot help.
func isFinal(err error) bool {
	return sqllog.IsFinal(err, ErrNewer, ErrNotDurable, ErrNotLessor, errTooOld, errPartial, errNoVersion, errHidden, errForeign, errKineSchema)
}

// notDone reports whether err proves that a statement has no effect and never will. The
// statement was its own transaction.
//
// An error of the server proves this, since the server rolls back before it reports an
// error. The exception is an error that ends the session (FATAL and worse; poolers send
// these, too): the commit may be written already, and only its report is missing. Nor does
// an internal error prove it: Pgpool sends one when it loses the server, even after a commit.
func notDone(err error) bool {
	if errors.Is(err, errNotSent) {
		return true
	}
	if e := serverError(err); e != nil {
		severity := e.SeverityUnlocalized
		if severity == "" {
			severity = e.Severity
		}
		return severity == "ERROR" && e.Code != codeCompletionUnknown && e.Code != codeInternal && !strings.HasPrefix(e.Code, classConnection)
	}
	// pgx also calls it safe to retry if the connection ends while a sent COMMIT awaits its answer.
	return pgconn.SafeToRetry(err) && !errors.Is(err, pgconn.ErrConnClosed)
}

// classify adds the sentinel that says what a server's error means for the data.
func classify(err error) error {
	e := serverError(err)
	if e == nil || isFinal(err) {
		return err
	}
	if e.Code == codeNoTable {
		return sqllog.ExplainNoTable(err)
	}
	if e.Code == codeNoPrivilege && e.Routine == "aclcheck_error" { // not row-level security
		return advice.Hint(err, "; %s", hints.GrantRights)
	}
	if e.Code == codeTypeMismatch { // Pgpool's own replication modes rewrite statements that use now()
		return advice.Hint(err, "; if a connection pooler rewrites statements, %s", pgpoolAdvice)
	}
	// keelson never writes a duplicate of its own keys, so the stored rows must be damaged. Other
	// constraints are an administrator's, and an internal error (XX000) may mean anything.
	ownKey := strings.HasSuffix(e.ConstraintName, "_pkey") || strings.HasPrefix(e.ConstraintName, "log_position")
	if e.Code == codeDuplicate && ownKey || strings.HasPrefix(e.Code, classDamage) && e.Code != codeInternal {
		return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	}
	return err
}

// tlsProbe is pgx's line for the first attempt of sslmode=prefer on a server without TLS.
var tlsProbe = regexp.MustCompile(`\n\t[^\n]*: server refused TLS connection\n\t`)

// withoutTLSProbe drops that line if the server has named the real cause, such as a missing database.
func withoutTLSProbe(err error) error {
	if serverError(err) == nil {
		return libpq.ExplainNoTLS(err)
	}
	return loginError{err}
}

type loginError struct{ cause error }

func (e loginError) Error() string { return tlsProbe.ReplaceAllString(e.cause.Error(), " ") }
func (e loginError) Unwrap() error { return e.cause }
