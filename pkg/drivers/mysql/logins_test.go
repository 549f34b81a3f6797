package mysql

import (
	"crypto/tls"
	"crypto/x509"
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

// TestRefusedCertificate: a handshake that fails is repeated rarely, and at once with a new CA.
func TestRefusedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		handshakes := 0
		try := func(ca string) {
			roots := x509.NewCertPool()
			roots.AddCert(&x509.Certificate{Raw: []byte(ca)})
			if _, err := l.try(&mysql.Config{TLS: &tls.Config{RootCAs: roots}}, func() (driver.Conn, error) {
				handshakes++
				return nil, &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}
			}); err == nil {
				t.Fatal("no error")
			}
		}
		for range 600 {
			try("old")
			time.Sleep(100 * time.Millisecond)
		}
		if handshakes != 5 {
			t.Errorf("%d handshakes in a minute, want 5", handshakes)
		}
		if try("new"); handshakes != 6 {
			t.Error("the new CA was not tried")
		}
	})
}

func TestNewClientCertificateIsTriedAtOnce(t *testing.T) {
	config := func(certificate string) *mysql.Config {
		return &mysql.Config{TLS: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{[]byte(certificate)}}}}}
	}
	r := &refusal{cfg: config("old")}
	if !r.applies(config("old")) || r.applies(config("new")) {
		t.Error("a refusal must apply only to the certificate that failed")
	}
}

func TestBlockedAccountIsUnauthorized(t *testing.T) {
	for _, code := range []uint16{1820, 3955, 4150} {
		if !(classifier{}).Class(&mysql.MySQLError{Number: code}).Unauthorized {
			t.Errorf("error %d does not count as a rejected login", code)
		}
	}
}

func TestStatementLimitIsThrottled(t *testing.T) {
	for resource, want := range map[string]bool{
		"max_updates": true, "max_questions": true, "max_updates_per_hour": true, "max_queries_per_hour": true,
		"max_user_connections": false, "max_connections_per_hour": false,
	} {
		err := &mysql.MySQLError{Number: codeUserLimit, Message: "User 'connections' has exceeded the '" + resource + "' resource (current value: 3)"}
		if got := (classifier{}).Class(err).Throttled; got != want {
			t.Errorf("%s: throttled is %t", resource, got)
		}
	}
}
