package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestStartingHost: a primary in crash recovery is awaited, but a warm standby is not.
func TestStartingHost(t *testing.T) {
	for detail, want := range map[string]bool{
		"": true,
		"Consistent recovery state has not been yet reached.": true,
		"Hot standby mode is disabled.":                       false,
	} {
		if got := isBusy(&pgconn.PgError{Code: codeCannotConnectNow, Detail: detail}); got != want {
			t.Errorf("%q: busy is %t", detail, got)
		}
	}
}

// TestWraparoundWarning: the warnings that precede a wraparound do not fail commits.
func TestWraparoundWarning(t *testing.T) {
	for routine, want := range map[string]bool{"SyncRepWaitForLSN": true, "": true, "GetNewTransactionId": false, "GetNewMultiXactId": false} {
		if got := castsDoubt(&pgconn.Notice{SeverityUnlocalized: "WARNING", Routine: routine}); got != want {
			t.Errorf("%q: doubt is %t", routine, got)
		}
	}
}

// TestRewrittenStatement: Pgpool's replication modes lose the types of parameters.
func TestRewrittenStatement(t *testing.T) {
	if err := classify(&pgconn.PgError{Code: "42804"}); !strings.HasSuffix(err.Error(), pgpoolAdvice) {
		t.Errorf("no advice: %v", err)
	}
}

// TestForeignConstraint: a constraint that an administrator has added says nothing about the stored data.
func TestForeignConstraint(t *testing.T) {
	for _, c := range []struct {
		code, name string
		corrupt    bool
	}{{"23505", "log_pkey", true}, {"23505", "log_position", true}, {"23505", "one_version", false}, {"23514", "small", false}, {"23502", "", false}} {
		if err := classify(&pgconn.PgError{Code: c.code, ConstraintName: c.name}); errors.Is(err, eventlog.ErrCorrupt) != c.corrupt {
			t.Errorf("%v: %v", c, err)
		}
	}
}

// TestPoolerLosesServer: Pgpool reports a reset connection as an ERROR, even after the commit.
func TestPoolerLosesServer(t *testing.T) {
	for code, want := range map[string]bool{"XX000": false, "08006": false, "53100": true} {
		if got := notDone(&pgconn.PgError{Severity: "ERROR", Code: code}); got != want {
			t.Errorf("%s: not done is %t", code, got)
		}
	}
}

// TestMissingPrivilege: tables that an administrator has restored belong to another role.
func TestMissingPrivilege(t *testing.T) {
	if err := classify(&pgconn.PgError{Code: codeNoPrivilege, Routine: "aclcheck_error"}); !strings.HasSuffix(err.Error(), hints.GrantRights) {
		t.Errorf("no advice: %v", err)
	}
}
