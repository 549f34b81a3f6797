package mysql

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// The pause before a refused login is repeated doubles between these limits.
var loginBackoff = jobs.Backoff{First: 2 * time.Second, Last: time.Minute}

// maxLoginDelay is how long a login waits for a refusal that MySQL's connection_control delays.
const maxLoginDelay = time.Minute

// logins spaces out attempts with a refused password, since max_password_errors and
// FAILED_LOGIN_ATTEMPTS lock the account. It does the same for handshakes that keelson aborts,
// since max_connect_errors blocks the whole machine. New credentials or CAs are tried at once.
type logins struct {
	patient sync.Map // the hosts that have a login with maxLoginDelay in flight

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

// try calls connect, or repeats the host's refusal of the same credentials. The login continues
// if ctx ends: an aborted handshake counts towards max_connect_errors, and a late refusal must
// still start a pause. Nobody waits for it then, or it would delay a shutdown.
func (l *logins) try(ctx context.Context, cfg *mysql.Config, connect func(context.Context, *mysql.Config) (driver.Conn, error)) (driver.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := l.admit(cfg); err != nil {
		return nil, err
	}
	type result struct {
		conn driver.Conn
		err  error
	}
	results := make(chan result)
	go func() {
		limit, release := l.limit(cfg.Addr)
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
		defer cancel()
		conn, err := connect(detached, cfg)
		release()
		l.note(cfg, err)
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close() // it is unused
			}
		}
	}()
	select {
	case r := <-results:
		if !errors.Is(r.err, context.DeadlineExceeded) {
			return r.conn, r.err
		}
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.refused[cfg.Addr]; r.applies(cfg) && !errors.Is(ctx.Err(), context.Canceled) {
		return nil, r.err
	}
	return nil, cmp.Or(ctx.Err(), context.DeadlineExceeded)
}

// limit returns the time for a login. Only one for each host gets enough for a delayed refusal,
// so that connections to a silent host do not pile up.
func (l *logins) limit(host string) (limit time.Duration, release func()) {
	if _, taken := l.patient.LoadOrStore(host, nil); taken {
		return connectTimeout, func() {}
	}
	return maxLoginDelay, func() { l.patient.Delete(host) }
}

// note records the result of a login.
func (l *logins) note(cfg *mysql.Config, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	late := errors.Is(err, context.DeadlineExceeded)
	switch r := l.refused[cfg.Addr]; {
	case r.applies(cfg) && (late || isRefusal(err)):
		r.tried = time.Now() // the server's delay is not part of the pause
	case isRefusal(err):
		if l.refused == nil {
			l.refused = make(map[string]*refusal)
		}
		l.refused[cfg.Addr] = &refusal{cfg: cfg, err: err, pause: loginBackoff.First, tried: time.Now()}
	case !late:
		delete(l.refused, cfg.Addr)
	}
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
	r.tried, r.pause = time.Now(), loginBackoff.After(r.pause)
	return nil
}
