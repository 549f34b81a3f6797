package mysql

import (
	"database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"
)

// TestRefusedPassword: a refused password is sent rarely, and a new one at once.
func TestRefusedPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		sent := 0
		try := func(password string) {
			_, err := l.try(&mysql.Config{Passwd: password}, func() (driver.Conn, error) {
				sent++
				return nil, &mysql.MySQLError{Number: codeAccessDenied}
			})
			if !isCode(err, codeAccessDenied) {
				t.Fatalf("got %v, want the refusal", err)
			}
		}
		for range 600 {
			try("old")
			time.Sleep(100 * time.Millisecond)
		}
		if sent != 5 {
			t.Errorf("%d logins in a minute, want 5", sent)
		}
		if try("new"); sent != 6 {
			t.Error("the new password was not sent")
		}
	})
}
