package mysql

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"sync/atomic"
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
			_, err := l.try(t.Context(), &mysql.Config{Passwd: password}, func(context.Context, *mysql.Config) (driver.Conn, error) {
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
			if _, err := l.try(t.Context(), &mysql.Config{TLS: &tls.Config{RootCAs: roots}}, func(context.Context, *mysql.Config) (driver.Conn, error) {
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

// slowServer answers a login after a delay, and counts the logins.
type slowServer struct {
	driver.Conn
	delay                 func(login int64) time.Duration
	err                   error
	sent, aborted, closed atomic.Int64
}

func (s *slowServer) Close() error { s.closed.Add(1); return nil }

func (s *slowServer) connect(ctx context.Context, _ *mysql.Config) (driver.Conn, error) {
	select {
	case <-time.After(s.delay(s.sent.Add(1))):
	case <-ctx.Done():
		s.aborted.Add(1)
		return nil, ctx.Err()
	}
	if s.err != nil {
		return nil, s.err
	}
	return s, nil
}

func (s *slowServer) login(ctx context.Context, l *logins, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := l.try(ctx, &mysql.Config{}, s.connect)
	return err
}

// TestAbandonedLogin: a caller that gives up aborts no handshake, and leaves no connection open.
func TestAbandonedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		s := &slowServer{delay: func(int64) time.Duration { return time.Second }}
		for range 10 {
			if s.login(t.Context(), &l, time.Second/4) == nil {
				t.Fatal("the caller waited for the login")
			}
		}
		time.Sleep(time.Hour)
		if s.aborted.Load() != 0 || s.closed.Load() != 10 {
			t.Errorf("%d handshakes aborted and %d connections closed, want 0 and 10", s.aborted.Load(), s.closed.Load())
		}
	})
}

// TestSilentServer: only one login outlasts connectTimeout, and it holds up no other.
func TestSilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		s := &slowServer{delay: func(int64) time.Duration { return time.Hour }}
		for range 5 {
			_ = s.login(t.Context(), &l, time.Second)
		}
		time.Sleep(2 * connectTimeout)
		if s.sent.Load() != 5 || s.aborted.Load() != 4 {
			t.Errorf("%d logins, %d aborted, want 5 and 4", s.sent.Load(), s.aborted.Load())
		}
		time.Sleep(time.Hour)
	})
}

// TestDelayedRefusal: connection_control delays each refusal by a second more than the last one.
func TestDelayedRefusal(t *testing.T) {
	for _, earlier := range []int64{0, 20, 50} { // failures of other instances
		synctest.Test(t, func(t *testing.T) {
			var l logins
			s := &slowServer{
				delay: func(login int64) time.Duration { // never at the instant of a timeout, where either could win
					return time.Duration(earlier+login)*time.Second - time.Duration(login)*time.Microsecond
				},
				err: &mysql.MySQLError{Number: codeAccessDenied},
			}
			for began := time.Now(); time.Since(began) < 20*time.Minute; time.Sleep(time.Second) {
				if err := s.login(t.Context(), &l, connectTimeout); !isCode(err, codeAccessDenied) && time.Since(began) > time.Minute {
					t.Errorf("after %v: got %v, want the refusal", time.Since(began), err)
					break
				}
			}
			if s.sent.Load() > 30 {
				t.Errorf("%d logins", s.sent.Load())
			}
			time.Sleep(time.Hour)
		})
	}
}
