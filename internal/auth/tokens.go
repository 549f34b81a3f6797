package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// DefaultTokenTTL is how long an unused token lives, as in etcd.
const DefaultTokenTTL = 300 * time.Second

// Tokens are the simple tokens that an instance knows: those of all logins since it
// started. They look like etcd's:
//
//	OJhBGuIsutiXioQa.118
//
// The number is the position of the login in the log. An instance that has not read
// that far yet can therefore tell a new token from a wrong one.
// The log holds only a hash of the letters. After a restart an instance knows no older
// tokens, since it cannot tell when they were last used. A login that is applied late,
// while catching up, counts as last used when it was written; see age.
type Tokens struct {
	ttl   time.Duration
	begun time.Time

	caughtUp atomic.Pointer[time.Time] // see CaughtUp; nil before

	mu    sync.RWMutex
	all   map[tokenHash]*login // mu
	sweep int                  // mu; when all has this size, tokens that have ended are removed

	recent recent[validLogin]
}

type tokenHash [sha256.Size]byte

type login struct {
	user     string
	position eventlog.Position
	revision int64        // the auth revision at which the password was compared
	used     atomic.Int64 // when it was last used, in nanoseconds after Tokens.begun
}

// validLogin is a login that was valid at one version of users and roles, with the rights
// that its user had then.
type validLogin struct {
	*login
	rights *rights
}

const firstSweep = 1000

// NewTokens returns an empty set. A ttl of 0 means DefaultTokenTTL.
func NewTokens(ttl time.Duration) *Tokens {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &Tokens{ttl: ttl, begun: time.Now(), all: make(map[tokenHash]*login), sweep: firstSweep, recent: newRecent[validLogin]()}
}

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

// NewSecret returns random letters for a new token.
func NewSecret() string {
	secret := make([]byte, 0, 16)
	for len(secret) < cap(secret) {
		var drawn [32]byte
		_, _ = rand.Read(drawn[:]) // never fails
		for _, b := range drawn {
			if int(b) < 4*len(letters) && len(secret) < cap(secret) { // so that all letters are equally likely
				secret = append(secret, letters[int(b)%len(letters)])
			}
		}
	}
	return string(secret)
}

// Login returns the record that makes a token known to all instances. revision is the
// auth revision at which the user's password was compared. If users or roles have
// changed since, the password must be compared again.
func (s *State) Login(user, secret string, revision int64) ([]eventlog.Record, error) {
	switch {
	case !s.enabled:
		return nil, ErrNotEnabled
	case revision != s.Revision():
		return nil, ErrOldRevision
	}
	hash := sha256.Sum256([]byte(secret))
	return []eventlog.Record{{Kind: eventlog.KindLogin, Key: append(hash[:], user...), Version: revision}}, nil
}

// Token returns the token for a secret whose login is at position.
func Token(secret string, position eventlog.Position) string {
	return secret + "." + strconv.FormatInt(int64(position), 10)
}

// ParseToken splits a token into its secret and position.
func ParseToken(token string) (secret string, position eventlog.Position, ok bool) {
	secret, number, found := strings.Cut(token, ".")
	n, err := strconv.ParseInt(number, 10, 64)
	return secret, eventlog.Position(n), found && err == nil && n >= 0 && secret != ""
}

// CaughtUp notes that every login written before at has been added.
func (t *Tokens) CaughtUp(at time.Time) {
	if last := t.caughtUp.Load(); last == nil || at.Sub(*last) >= time.Second { // every read calls this
		t.caughtUp.Store(new(at))
	}
}

// age returns how long ago a login was written; 0 for one of an older release, which has no time.
// The clocks of two servers may differ, so the monotonic time since CaughtUp limits the result.
// A wrong clock therefore cannot keep new tokens from working.
func (t *Tokens) age(r *eventlog.Record) time.Duration {
	written := r.TTL
	if written == 0 {
		return 0
	}
	age := time.Since(time.Unix(written+1, 0)) // the end of that second
	if last := t.caughtUp.Load(); last != nil {
		age = min(age, time.Since(*last))
	}
	return max(age, 0)
}

// Add takes in the record of a login.
func (t *Tokens) Add(r *eventlog.Record) {
	if len(r.Key) <= sha256.Size {
		return
	}
	l := &login{user: string(r.Key[sha256.Size:]), position: r.Position, revision: r.Version}
	now := time.Since(t.begun)
	l.used.Store(int64(now - t.age(r)))
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all) >= t.sweep {
		for hash, l := range t.all {
			if t.ended(l, now) {
				delete(t.all, hash)
			}
		}
		t.sweep = max(firstSweep, 2*len(t.all))
	}
	t.all[tokenHash(r.Key[:sha256.Size])] = l
}

// Use returns the caller with a token, and extends the token's life. A token ends when its
// user is deleted or gets another password, and when authentication is turned off.
func (t *Tokens) Use(s *State, token string) (c Caller, ok bool) {
	secret, position, ok := ParseToken(token)
	if !ok {
		return Caller{}, false
	}
	t.mu.RLock()
	l := t.all[sha256.Sum256([]byte(secret))]
	t.mu.RUnlock()
	if l == nil || l.position != position {
		return Caller{}, false
	}
	u, there := s.User(l.user)
	if !there || l.revision < u.since || l.revision < s.ended || !t.extend(l) {
		return Caller{}, false
	}
	valid := validLogin{l, s.rightsOf(u)}
	t.recent.put(token, valid)
	return valid.caller(s), true
}

// UseAgain is Use for a token that Use has accepted before, if no user or role has
// changed since. It is faster. If it returns false, the token may still be valid.
func (t *Tokens) UseAgain(s *State, token string) (c Caller, ok bool) {
	l := t.recent.get(token)
	if l == nil || l.rights.epoch != s.epoch || !t.extend(l.login) {
		return Caller{}, false
	}
	return l.caller(s), true
}

func (l *validLogin) caller(s *State) Caller {
	return Caller{Known: true, User: l.user, Revision: s.Revision(), rights: l.rights}
}

func (t *Tokens) ended(l *login, now time.Duration) bool {
	return now-time.Duration(l.used.Load()) > t.ttl
}

// extend extends the life of a token, and reports false if it has ended.
func (t *Tokens) extend(l *login) bool {
	now := time.Since(t.begun)
	if t.ended(l, now) {
		return false
	}
	l.used.Store(int64(now))
	return true
}

// Fingerprint names a token in log lines, which must not contain the token itself.
func Fingerprint(token string) string {
	hash := sha256.Sum256([]byte(token))
	return hex.EncodeToString(hash[:6])
}
