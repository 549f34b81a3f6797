package mysql

import (
	"bytes"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
)

// The pause before a refused login is repeated doubles between these limits.
const (
	minLoginPause = 2 * time.Second
	maxLoginPause = time.Minute
)

// logins spaces out attempts with a refused password, since max_password_errors and
// FAILED_LOGIN_ATTEMPTS lock the account. It does the same for handshakes that keelson aborts,
// since max_connect_errors blocks the whole machine. New credentials or CAs are tried at once.
type logins struct {
	mu      sync.Mutex
	refused map[string]*refusal // mu; by host
}

type refusal struct {
	cfg   *mysql.Config
	err   error
	pause time.Duration
	tried time.Time
}

// applies reports whether cfg has the password, the client certificate and the CAs that failed.
func (r *refusal) applies(cfg *mysql.Config) bool {
	return r != nil && r.cfg.Passwd == cfg.Passwd && (r.cfg.TLS == nil || cfg.TLS == nil ||
		r.cfg.TLS.RootCAs.Equal(cfg.TLS.RootCAs) && slices.EqualFunc(r.cfg.TLS.Certificates, cfg.TLS.Certificates, sameChain))
}

func sameChain(a, b tls.Certificate) bool {
	return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal)
}

func isRefusal(err error) bool {
	var unverified *tls.CertificateVerificationError
	return isCode(err, codeAccessDenied) || errors.As(err, &unverified) || errors.Is(err, mysql.ErrNoTLS) || errors.Is(err, mysql.ErrCleartextPassword)
}

// try calls connect, or repeats the host's refusal of the same credentials.
func (l *logins) try(cfg *mysql.Config, connect func() (driver.Conn, error)) (driver.Conn, error) {
	if err := l.admit(cfg); err != nil {
		return nil, err
	}
	conn, err := connect()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch r := l.refused[cfg.Addr]; {
	case !isRefusal(err):
		delete(l.refused, cfg.Addr)
	case !r.applies(cfg):
		if l.refused == nil {
			l.refused = make(map[string]*refusal)
		}
		l.refused[cfg.Addr] = &refusal{cfg: cfg, err: err, pause: minLoginPause, tried: time.Now()}
	}
	return conn, err
}

// admit lets one attempt through after each pause.
func (l *logins) admit(cfg *mysql.Config) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.refused[cfg.Addr]
	if !r.applies(cfg) {
		return nil
	}
	if time.Since(r.tried) < r.pause {
		return r.err
	}
	r.tried, r.pause = time.Now(), min(2*r.pause, maxLoginPause)
	return nil
}
