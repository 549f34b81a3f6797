package auth

import (
	"context"
	"crypto/sha256"
	"runtime"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/keelson-io/keelson/internal/base/share"
)

// MaxPassword is the longest password in bytes: bcrypt takes no longer one.
const MaxPassword = 72

// The limits of --bcrypt-cost.
const (
	MinCost     = bcrypt.MinCost
	MaxCost     = bcrypt.MaxCost
	DefaultCost = bcrypt.DefaultCost
)

// After maxFailures wrong passwords for a user from one address, one more attempt is
// allowed every failureEvery.
const (
	maxFailures  = 10
	failureEvery = time.Second
)

// Passwords hashes and compares passwords. One of them takes a CPU for about 50 ms,
// more with a higher cost. At most half of the CPUs do this at a time, so that the
// others serve requests. One address gets at most half of that share, so that it cannot
// keep others from logging in.
type Passwords struct {
	cost  int
	turns *share.Room

	nobodyOnce sync.Once
	nobody     []byte // the hash of a random password, for unknown users: see Compare

	mu       sync.Mutex
	failures map[attempt]time.Time // mu; when the newest failure is forgotten
}

// attempt names the user who logs in, and the address of the client. The name is hashed,
// since anybody can send one of any length.
type attempt struct {
	user    [sha256.Size]byte
	address string
}

// NewPasswords returns Passwords that hash with the given cost, which must be valid.
func NewPasswords(cost int) *Passwords {
	return &Passwords{
		cost:     cost,
		turns:    share.NewRoom(int64(max(1, runtime.GOMAXPROCS(0)/2))),
		failures: make(map[attempt]time.Time),
	}
}

// CheckPassword refuses a password that is too long to hash.
func CheckPassword(password string) error {
	if len(password) > MaxPassword {
		return bcrypt.ErrPasswordTooLong
	}
	return nil
}

// Hash returns the hash to store for a password.
func (p *Passwords) Hash(ctx context.Context, password string) ([]byte, error) {
	if err := p.turns.Take(ctx, "", 1); err != nil {
		return nil, err
	}
	defer p.turns.Free("", 1)
	return bcrypt.GenerateFromPassword([]byte(password), p.cost)
}

// Compare checks a user's password, and returns the auth revision at which it is right.
// address is the client's. An unknown user takes as long as a wrong password, so that
// the time does not tell which users exist.
func (p *Passwords) Compare(ctx context.Context, s *State, user, password, address string) (int64, error) {
	if !s.Enabled() {
		return 0, ErrNotEnabled
	}
	u, ok := s.User(user)
	if ok && u.NoPassword {
		return 0, ErrNoPassword
	}
	from := attempt{sha256.Sum256([]byte(user)), address}
	if !p.mayTry(from) {
		return 0, ErrTooManyAttempts
	}
	if err := p.turns.Take(ctx, address, 1); err != nil {
		return 0, err
	}
	defer p.turns.Free(address, 1)
	if !p.mayTry(from) { // other attempts may have failed meanwhile
		return 0, ErrTooManyAttempts
	}
	hash := p.hashOfNobody()
	if ok {
		hash = u.Password
	}
	if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil || !ok {
		p.failed(from)
		return 0, ErrFailed
	}
	return s.Revision(), nil
}

func (p *Passwords) hashOfNobody() []byte {
	p.nobodyOnce.Do(func() {
		p.nobody, _ = bcrypt.GenerateFromPassword([]byte(NewSecret()), p.cost)
	})
	return p.nobody
}

func (p *Passwords) mayTry(from attempt) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.failures[from]) <= (maxFailures-1)*failureEvery
}

// failed counts a wrong password. Failures are forgotten one by one, each failureEvery
// after the one before.
func (p *Passwords) failed(from attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if len(p.failures) >= 10_000 {
		for other, until := range p.failures {
			if until.Before(now) {
				delete(p.failures, other)
			}
		}
	}
	until := p.failures[from]
	if until.Before(now) {
		until = now
	}
	p.failures[from] = until.Add(failureEvery)
}
