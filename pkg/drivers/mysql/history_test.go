package mysql_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestHiddenHistory: a table that the user cannot see is not an empty history, but a missing one is.
func TestHiddenHistory(t *testing.T) {
	suite.Opened(t, t.Name())
	execSQL(t, "CREATE USER narrow IDENTIFIED BY '"+mytest.Password+"'")
	t.Cleanup(func() { execSQL(t, "DROP USER narrow") })
	execSQL(t, "GRANT SELECT ON "+database(t.Name())+".keelson_log TO narrow")
	owner := url(t, t.Name())
	_, err := mysql.Place(strings.Replace(owner, mytest.User+":", "narrow:", 1)).History().List(t.Context())
	if err == nil || !strings.Contains(err.Error(), "whole database") {
		t.Errorf("without a privilege on the table: %v", err)
	}
	execSQL(t, "DROP TABLE "+database(t.Name())+".keelson_history")
	if _, err := mysql.Place(owner).History().List(t.Context()); err != nil {
		t.Errorf("without the table: %v", err)
	}
}
