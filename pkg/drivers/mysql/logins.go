package mysql

import (
	"database/sql/driver"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
)

// The pause before a refused password is sent again doubles between these limits.
const (
	minLoginPause = 2 * time.Second
	maxLoginPause = time.Minute
)

// logins spaces out attempts with a refused password, since max_password_errors and
// FAILED_LOGIN_ATTEMPTS lock the account. A new password is tried at once.
type logins struct {
	mu      sync.Mutex
	refused map[string]*refusal // mu; by host
}

type refusal struct {
	password string
	err      error
	pause    time.Duration
	tried    time.Time
}

// try calls connect, or repeats the host's refusal of the same password.
func (l *logins) try(cfg *mysql.Config, connect func() (driver.Conn, error)) (driver.Conn, error) {
	if err := l.admit(cfg); err != nil {
		return nil, err
	}
	conn, err := connect()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch r := l.refused[cfg.Addr]; {
	case !isCode(err, codeAccessDenied):
		delete(l.refused, cfg.Addr)
	case r == nil || r.password != cfg.Passwd:
		if l.refused == nil {
			l.refused = make(map[string]*refusal)
		}
		l.refused[cfg.Addr] = &refusal{password: cfg.Passwd, err: err, pause: minLoginPause, tried: time.Now()}
	}
	return conn, err
}

// admit lets one attempt through after each pause.
func (l *logins) admit(cfg *mysql.Config) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.refused[cfg.Addr]
	if r == nil || r.password != cfg.Passwd {
		return nil
	}
	if time.Since(r.tried) < r.pause {
		return r.err
	}
	r.tried, r.pause = time.Now(), min(2*r.pause, maxLoginPause)
	return nil
}
