package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// login logs a user in, and returns the token's secret and the record.
func (h *history) login(t *testing.T, user string) (string, eventlog.Record) {
	t.Helper()
	secret := NewSecret()
	records, err := h.state.Login(user, secret, h.state.Revision())
	if err != nil {
		t.Fatal(err)
	}
	h.must(t, records, nil)
	records[0].Position = 118
	return secret, records[0]
}

func TestTokens(t *testing.T) {
	h := newHistory()
	s := &h.state
	for _, name := range []string{"root", "u"} {
		h.must(t, must(s.AddUser(name, nil, false)), nil)
	}
	h.must(t, must(s.GrantRole("root", "root")), nil)
	if _, err := s.Login("u", "secret", s.Revision()); !errors.Is(err, ErrNotEnabled) {
		t.Errorf("login while authentication is off: %v", err)
	}
	h.must(t, must(s.Enable()), nil)
	if _, err := s.Login("u", "secret", s.Revision()-1); !errors.Is(err, ErrOldRevision) {
		t.Errorf("login with an old auth revision: %v", err)
	}
	// As the store does.
	use := func(tokens *Tokens, secret string) (c Caller, ok bool) {
		if c, ok := tokens.UseAgain(s, Token(secret, 118)); ok {
			return c, true
		}
		return tokens.Use(s, Token(secret, 118))
	}
	for name, end := range map[string]func() ([]eventlog.Record, error){
		"password": func() ([]eventlog.Record, error) { return s.SetPassword("u", nil) },
		"disable":  s.Disable,
		"deletion": func() ([]eventlog.Record, error) { return s.DeleteUser("u") },
	} {
		tokens := NewTokens(0)
		secret, record := h.login(t, "u")
		tokens.Add(&record)
		if strings.Contains(string(record.Key), secret) {
			t.Error("the log has the token")
		}
		for range 2 {
			if c, ok := use(tokens, secret); !ok || !c.Known || c.User != "u" || c.Revision != s.Revision() {
				t.Errorf("%+v, %v", c, ok)
			}
		}
		if _, ok := tokens.UseAgain(s, Token(secret, 118)); !ok {
			t.Error("a token is not remembered")
		}
		if _, ok := tokens.Use(s, Token(secret, 117)); ok {
			t.Error("a token with another position counts")
		}
		h.must(t, must(s.GrantRole("u", "root")), nil)
		h.must(t, must(s.RevokeRole("u", "root")), nil)
		if _, ok := use(tokens, secret); !ok {
			t.Error("a change of roles has ended a token")
		}
		h.must(t, must(end()), nil)
		if _, ok := use(tokens, secret); ok {
			t.Errorf("a token outlives: %s", name)
		}
		if _, ok := s.User("u"); !ok {
			h.must(t, must(s.AddUser("u", nil, false)), nil)
		}
		h.must(t, must(s.Enable()), nil)
		if _, ok := use(tokens, secret); ok {
			t.Errorf("a token is back after: %s", name)
		}
	}
}

// TestRememberedRights: the rights that were found with a token count only for the users and
// roles from which they come. Another version of these may have the same revision, if a
// batch was not appended.
func TestRememberedRights(t *testing.T) {
	h := newHistory()
	s := &h.state
	for _, name := range []string{"root", "u"} {
		h.must(t, must(s.AddUser(name, nil, false)), nil)
	}
	h.must(t, must(s.GrantRole("root", "root")), nil)
	h.must(t, must(s.AddRole("r")), nil)
	h.must(t, must(s.GrantPermission("r", permission(authpb.Permission_READ, "a", "b"))), nil)
	h.must(t, must(s.GrantRole("u", "r")), nil)
	h.must(t, must(s.Enable()), nil)
	tokens := NewTokens(0)
	secret, login := h.login(t, "u")
	tokens.Add(&login)

	with := func(records []eventlog.Record, err error) *State {
		fork := history{state: *s, seq: h.seq, records: make(map[int64]eventlog.Record)}
		h.must(t, nil, fork.do(records, err))
		return &fork.state
	}
	kept := with(s.AddUser("other", nil, false))
	for name, later := range map[string]*State{
		"the role lost its right": with(s.RevokePermission("r", []byte("a"), []byte("b"))),
		"the user lost the role":  with(s.RevokeRole("u", "r")),
		"the user was deleted":    with(s.DeleteUser("u")),
	} {
		for _, find := range []func() (Caller, bool){
			func() (Caller, bool) { return tokens.Use(kept, Token(secret, 118)) },
			func() (Caller, bool) { return tokens.UseAgain(kept, Token(secret, 118)) },
		} {
			c, ok := find()
			if !ok || c.Revision != later.Revision() {
				t.Fatalf("%+v, %v: want revision %d", c, ok, later.Revision())
			}
			r := &Request{Caller: c, Keys: []Access{{Key: []byte("a")}}}
			if err := kept.Check(r, nil); err != nil {
				t.Errorf("before: %v", err)
			}
			if err := later.Check(r, nil); !errors.Is(err, ErrPermissionDenied) {
				t.Errorf("%s, and it may still read: %v", name, err)
			}
		}
	}
}

// TestTokenTTL: a token that nobody uses ends after its time to live, and is forgotten.
func TestTokenTTL(t *testing.T) {
	h := newHistory()
	h.must(t, must(h.state.AddUser("root", nil, false)), nil)
	h.must(t, must(h.state.GrantRole("root", "root")), nil)
	h.must(t, must(h.state.Enable()), nil)
	tokens := NewTokens(time.Hour)
	secret, record := h.login(t, "root")
	tokens.Add(&record)
	age := func(by time.Duration) { tokens.begun = tokens.begun.Add(-by) }
	for range 3 {
		age(59 * time.Minute)
		if _, ok := tokens.Use(&h.state, Token(secret, 118)); !ok {
			t.Fatal("a token that is used has ended")
		}
		age(59 * time.Minute)
		if _, ok := tokens.UseAgain(&h.state, Token(secret, 118)); !ok {
			t.Fatal("a token that is used again has ended")
		}
	}
	age(61 * time.Minute)
	if _, ok := tokens.UseAgain(&h.state, Token(secret, 118)); ok {
		t.Error("a token that is remembered and not used does not end")
	}
	if _, ok := tokens.Use(&h.state, Token(secret, 118)); ok {
		t.Error("a token that is not used does not end")
	}
	tokens.sweep = 1
	_, record = h.login(t, "root")
	tokens.Add(&record)
	if len(tokens.all) != 1 {
		t.Errorf("%d tokens are remembered", len(tokens.all))
	}
}

func TestParseToken(t *testing.T) {
	for token, ok := range map[string]bool{
		Token(NewSecret(), 5): true, "a.0": true,
		"": false, "a": false, ".5": false, "a.": false, "a.-1": false, "a.b": false, "a.5.6": false, "a.99999999999999999999": false,
	} {
		if _, _, got := ParseToken(token); got != ok {
			t.Errorf("%q: %v", token, got)
		}
	}
}

// keyFiles writes a private and a public key.
func keyFiles(t *testing.T, private any) (priv, pub string) {
	t.Helper()
	dir := t.TempDir()
	priv, pub = filepath.Join(dir, "priv"), filepath.Join(dir, "pub")
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	public := private.(crypto.Signer).Public()
	derPublic, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{priv: {Type: "PRIVATE KEY", Bytes: der}, pub: {Type: "PUBLIC KEY", Bytes: derPublic}} {
		if err := os.WriteFile(name, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return priv, pub
}

func TestJWT(t *testing.T) {
	rsaKey, _ := rsa.GenerateKey(rand.Reader, 2048)
	ecKey, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	_, edKey, _ := ed25519.GenerateKey(rand.Reader)
	for method, key := range map[string]any{"RS256": rsaKey, "PS256": rsaKey, "ES256": ecKey, "EdDSA": edKey} {
		priv, pub := keyFiles(t, key)
		_, signer, unknown, err := ParseTokens("jwt,sign-method=" + method + ",priv-key=" + priv + ",pub-key=" + pub + ",ttl=10m,more=1")
		if err != nil || len(unknown) != 1 {
			t.Fatalf("%s: %v, unknown %q", method, err, unknown)
		}
		token, err := signer.Sign("u", 7)
		if err != nil {
			t.Fatal(err)
		}
		_, verifier, _, err := ParseTokens("jwt,sign-method=" + method + ",pub-key=" + pub)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*Signer{signer, verifier, verifier} { // the third is remembered
			if c, err := s.Verify(token); err != nil || c != (Caller{Known: true, User: "u", Revision: 7}) {
				t.Errorf("%s: %+v, %v", method, c, err)
			}
		}
		if _, err := verifier.Sign("u", 7); !errors.Is(err, ErrVerifyOnly) {
			t.Errorf("signed with a public key: %v", err)
		}
		// The public key must not work as a secret: everybody may know it.
		public, err := os.ReadFile(pub)
		if err != nil {
			t.Fatal(err)
		}
		forged, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"username": "root", "revision": 7}).SignedString(public)
		if err != nil {
			t.Fatal(err)
		}
		none, err := jwt.NewWithClaims(jwt.SigningMethodNone, jwt.MapClaims{"username": "root", "revision": 7}).SignedString(jwt.UnsafeAllowNoneSignatureType)
		if err != nil {
			t.Fatal(err)
		}
		for _, token := range []string{forged, none, "", "a.b.c", token[:len(token)-2]} {
			if c, err := signer.Verify(token); !errors.Is(err, ErrInvalidToken) {
				t.Errorf("%s: %q is of %+v, %v", method, token, c, err)
			}
		}
	}
}

// TestJWTClaims: a token that was made elsewhere must have these claims.
func TestJWTClaims(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("shared"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, s, _, err := ParseTokens("jwt,sign-method=HS256,priv-key=" + secret)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		claims jwt.MapClaims
		ok     bool
	}{
		{jwt.MapClaims{"username": "u", "revision": 1}, true},
		{jwt.MapClaims{"username": "u", "revision": 1, "exp": time.Now().Add(time.Hour).Unix()}, true},
		{jwt.MapClaims{"username": "u", "revision": 1, "exp": time.Now().Add(-time.Hour).Unix()}, false},
		{jwt.MapClaims{"username": "u"}, false},
		{jwt.MapClaims{"revision": 1}, false},
		{jwt.MapClaims{"username": "u", "revision": -1}, false},
	} {
		token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, c.claims).SignedString([]byte("shared"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Verify(token); (err == nil) != c.ok {
			t.Errorf("%v: %v", c.claims, err)
		}
	}
}

// TestJWTExpires: a token that was verified before ends in time, too.
func TestJWTExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secret := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(secret, []byte("shared"), 0o600); err != nil {
			t.Fatal(err)
		}
		_, s, _, err := ParseTokens("jwt,sign-method=HS256,ttl=10m,priv-key=" + secret)
		if err != nil {
			t.Fatal(err)
		}
		token, err := s.Sign("u", 7)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := s.Verify(token); err != nil {
				t.Error(err)
			}
			time.Sleep(9 * time.Minute / 2)
		}
		time.Sleep(time.Minute)
		if c, err := s.Verify(token); !errors.Is(err, ErrInvalidToken) {
			t.Errorf("a token outlives its end: %+v, %v", c, err)
		}
	})
}

func TestParseTokensRefuses(t *testing.T) {
	rsaKey, _ := rsa.GenerateKey(rand.Reader, 2048)
	other, _ := rsa.GenerateKey(rand.Reader, 2048)
	priv, _ := keyFiles(t, rsaKey)
	_, pub := keyFiles(t, other)
	for spec, want := range map[string]string{
		"simpel":                `no "simpel" tokens`,
		"jwt":                   "sign-method",
		"jwt,sign-method":       "name=value",
		"jwt,ttl=1m,ttl=2m":     "once",
		"jwt,sign-method=none":  "RS256",
		"jwt,sign-method=RS256": "priv-key=file is missing",
		"jwt,sign-method=HS256": "priv-key=file is missing",
		"jwt,sign-method=RS256,ttl=10,priv-key=" + priv:              "not a duration",
		"jwt,sign-method=RS256,priv-key=/does/not/exist":             "no such file",
		"jwt,sign-method=ES256,priv-key=" + priv:                     "no key for ES256",
		"jwt,sign-method=RS256,priv-key=" + priv + ",pub-key=" + pub: "do not belong together",
	} {
		if _, _, _, err := ParseTokens(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", spec, err, want)
		}
	}
	for _, spec := range []string{"none", "simple"} {
		if kind, signer, _, err := ParseTokens(spec); kind != spec || signer != nil || err != nil {
			t.Errorf("%q: %q, %v", spec, kind, err)
		}
	}
}

func TestPasswords(t *testing.T) {
	synctest.Test(t, testPasswords) // attempts are counted by the second, and hashing takes time
}

func testPasswords(t *testing.T) {
	h := newHistory()
	s := &h.state
	p := NewPasswords(MinCost)
	hash, err := p.Hash(t.Context(), "secret")
	if err != nil {
		t.Fatal(err)
	}
	h.must(t, must(s.AddUser("root", hash, false)), nil)
	h.must(t, must(s.AddUser("u", nil, false)), nil)
	h.must(t, must(s.AddUser("none", nil, true)), nil)
	h.must(t, must(s.GrantRole("root", "root")), nil)
	compare := func(user, password, address string, want error) {
		t.Helper()
		if revision, err := p.Compare(t.Context(), s, user, password, address); !errors.Is(err, want) || err == nil && revision != s.Revision() {
			t.Errorf("%s: revision %d, %v, want %v", user, revision, err, want)
		}
	}
	compare("root", "secret", "", ErrNotEnabled)
	h.must(t, must(s.Enable()), nil)
	compare("root", "secret", "", nil)
	compare("none", "secret", "", ErrNoPassword)
	compare("u", "", "", ErrFailed)
	for range maxFailures {
		compare("root", "wrong", "far", ErrFailed)
		compare("nobody", "", "far", ErrFailed)
	}
	compare("root", "secret", "far", ErrTooManyAttempts)
	compare("nobody", "", "far", ErrTooManyAttempts)
	compare("root", "secret", "near", nil)

	p.turns = share.NewRoom(2) // one for each address
	if err := p.turns.Take(t.Context(), "busy", 1); err != nil {
		t.Fatal(err)
	}
	const attempts = 2 * maxFailures
	refused := make(chan bool, attempts)
	for range attempts {
		go func() {
			_, err := p.Compare(t.Context(), s, "root", "wrong", "busy")
			refused <- errors.Is(err, ErrTooManyAttempts)
		}()
	}
	synctest.Wait()
	compare("root", "secret", "near", nil) // does not wait for them
	p.turns.Free("busy", 1)
	n := 0
	for range attempts {
		if <-refused {
			n++
		}
	}
	if n != attempts-maxFailures {
		t.Errorf("of %d attempts at once %d were refused", attempts, n)
	}
	if CheckPassword(strings.Repeat("p", MaxPassword)) != nil || CheckPassword(strings.Repeat("p", MaxPassword+1)) == nil {
		t.Error("CheckPassword")
	}
}
