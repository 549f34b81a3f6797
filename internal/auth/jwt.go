package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/base/units"
)

// Signer makes and verifies JSON web tokens. Whoever has its key can do the same
// without the server.
type Signer struct {
	method jwt.SigningMethod
	sign   any // nil: only verifies
	verify any
	ttl    time.Duration
	recent recent[verified]
}

// verified is the caller that a token names, and when the token expires.
type verified struct {
	caller  Caller
	expires time.Time // zero: never
}

// defaultJWTTTL is etcd's.
const defaultJWTTTL = 5 * time.Minute

// The types of tokens that --auth-token names.
const (
	SimpleTokens = "simple"
	JWT          = "jwt"
	NoTokens     = "none" // nobody can log in; on etcd's command line it is an empty value
)

// ParseTokens reads the value of --auth-token, in etcd's spelling:
//
//	simple
//	none
//	jwt,sign-method=RS256,pub-key=app.rsa.pub,priv-key=app.rsa,ttl=10m
//
// signer is nil unless the tokens are JWTs. unknown are the options without a meaning,
// which etcd ignores too.
func ParseTokens(spec string) (kind string, signer *Signer, unknown []string, err error) {
	kind, rest, _ := strings.Cut(spec, ",")
	options := map[string]string{}
	if rest != "" {
		for _, option := range strings.Split(rest, ",") {
			name, value, ok := strings.Cut(option, "=")
			if _, twice := options[name]; !ok || twice || strings.Contains(value, "=") {
				return "", nil, nil, fmt.Errorf("--auth-token: write each option as name=value, and only once: %q", option)
			}
			options[name] = value
		}
	}
	switch kind {
	case SimpleTokens, NoTokens:
		return kind, nil, nil, nil
	case JWT:
	default:
		return "", nil, nil, fmt.Errorf("--auth-token: there are no %q tokens: write simple, or jwt,sign-method=…,priv-key=…", kind)
	}
	for name := range options {
		if !slices.Contains([]string{"sign-method", "pub-key", "priv-key", "ttl"}, name) {
			unknown = append(unknown, name)
		}
	}
	slices.Sort(unknown)
	signer, err = newSigner(options)
	if err != nil {
		return "", nil, nil, fmt.Errorf("--auth-token: %w", err)
	}
	return kind, signer, unknown, nil
}

func newSigner(options map[string]string) (*Signer, error) {
	s := &Signer{method: jwt.GetSigningMethod(options["sign-method"]), ttl: defaultJWTTTL, recent: newRecent[verified]()}
	if s.method == nil || s.method == jwt.SigningMethodNone {
		return nil, fmt.Errorf("sign-method=%s is unknown: write one of %s", options["sign-method"], signMethods())
	}
	var err error
	if ttl := options["ttl"]; ttl != "" {
		if s.ttl, err = units.ParseDuration(ttl); err != nil {
			return nil, fmt.Errorf("ttl=%s is not a duration: write one such as 10m", ttl)
		}
	}
	keys := map[string][]byte{}
	for _, name := range []string{"priv-key", "pub-key"} {
		if file := options[name]; file != "" {
			if keys[name], err = smallfile.Read(file, smallfile.MaxPEM); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if err := s.use(keys["priv-key"], keys["pub-key"]); err != nil {
		return nil, err
	}
	return s, nil
}

func signMethods() string {
	all := slices.DeleteFunc(jwt.GetAlgorithms(), func(name string) bool { return name == "none" })
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// use takes the keys from the contents of their files.
func (s *Signer) use(private, public []byte) error {
	switch s.method.(type) {
	case *jwt.SigningMethodHMAC:
		if len(private) == 0 {
			return errors.New("priv-key=file is missing: name the file with the secret that signs and verifies tokens")
		}
		s.sign, s.verify = private, private
		return nil
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		return useKeys(s, private, public, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	case *jwt.SigningMethodECDSA:
		return useKeys(s, private, public, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	}
	return useKeys(s, private, public, jwt.ParseEdPrivateKeyFromPEM, jwt.ParseEdPublicKeyFromPEM)
}

func useKeys[S, V any](s *Signer, private, public []byte, parsePrivate func([]byte) (S, error), parsePublic func([]byte) (V, error)) error {
	if len(private) > 0 {
		key, err := parsePrivate(private)
		if err != nil {
			return fmt.Errorf("priv-key has no key for %s: %w", s.method.Alg(), err)
		}
		s.sign, s.verify = key, any(key).(crypto.Signer).Public()
	}
	if len(public) > 0 {
		key, err := parsePublic(public)
		if err != nil {
			return fmt.Errorf("pub-key has no key for %s: %w", s.method.Alg(), err)
		}
		if same, ok := s.verify.(interface{ Equal(crypto.PublicKey) bool }); ok && !same.Equal(key) {
			return errors.New("pub-key and priv-key do not belong together")
		}
		s.verify = key
	}
	if s.verify == nil {
		return errors.New("priv-key=file is missing, or pub-key=file if tokens are made elsewhere")
	}
	return nil
}

// Check returns an error if the key does not suit the sign method, so that no token can be valid.
func (s *Signer) Check() error {
	key, isEC := s.verify.(*ecdsa.PublicKey)
	if method, ok := s.method.(*jwt.SigningMethodECDSA); ok && isEC && key.Params().BitSize != method.CurveBits {
		return fmt.Errorf("%s needs a key on the curve P-%d, but this one is on %s", method.Alg(), method.CurveBits, key.Params().Name)
	}
	if _, err := s.Sign("", 0); err != nil && !errors.Is(err, ErrVerifyOnly) {
		return fmt.Errorf("priv-key cannot sign with %s: %w", s.method.Alg(), err)
	}
	return nil
}

// Sign returns a token for a user.
func (s *Signer) Sign(user string, revision int64) (string, error) {
	return s.signed(jwt.MapClaims{"username": user, "revision": revision})
}

// SignLogin is Sign for a user whose password was compared in st. The token is bound to that
// password: see [State.Foreign].
func (s *Signer) SignLogin(st *State, user string) (string, error) {
	u, ok := st.User(user)
	if !ok {
		return "", ErrFailed
	}
	return s.signed(jwt.MapClaims{"username": user, "revision": st.Revision(), "credential": u.credential()})
}

func (s *Signer) signed(claims jwt.MapClaims) (string, error) {
	if s.sign == nil {
		return "", ErrVerifyOnly
	}
	claims["exp"] = time.Now().Add(s.ttl).Unix()
	return jwt.NewWithClaims(s.method, claims).SignedString(s.sign)
}

// credential identifies one setting of u's password, and is never 0. It reveals nothing about
// the password, because the hash has a random salt.
func (u *User) credential() uint32 {
	sum := sha256.Sum256(u.Password)
	return max(binary.BigEndian.Uint32(sum[:]), 1)
}

// Foreign reports whether c's JWT comes from a login that s does not descend from. After a
// restore or a repair auth revisions are used again, so the token's revision cannot show that.
// s must have caught up. Tokens that are signed elsewhere are never foreign.
func (s *State) Foreign(c Caller) bool {
	if c.credential == 0 {
		return false
	}
	u, ok := s.User(c.User)
	if !ok { // an older token may be a deleted user's, which the check of its rights refuses
		return c.Revision >= s.Revision()
	}
	return c.Revision > s.Revision() || c.Revision >= u.since && c.credential != u.credential()
}

// Verify returns the caller that a token names.
func (s *Signer) Verify(token string) (Caller, error) {
	if v := s.recent.get(token); v != nil && (v.expires.IsZero() || time.Now().Before(v.expires)) {
		return v.caller, nil
	}
	claims := jwt.MapClaims{}
	_, err := jwt.ParseWithClaims(token, claims, func(*jwt.Token) (any, error) { return s.verify, nil }, jwt.WithValidMethods([]string{s.method.Alg()}))
	if err != nil {
		return Caller{}, fmt.Errorf("%w: %w", ErrInvalidToken, err)
	}
	user, named := claims["username"].(string)
	revision, numbered := claims["revision"].(float64)
	if !named || !numbered || revision < 0 {
		return Caller{}, fmt.Errorf("%w: it has no username, or no revision", ErrInvalidToken)
	}
	credential, _ := claims["credential"].(float64)
	v := verified{caller: Caller{Known: true, credential: uint32(credential), User: user, Revision: int64(min(revision, 1<<62))}}
	if exp, err := claims.GetExpirationTime(); err == nil && exp != nil {
		v.expires = exp.Time
	}
	s.recent.put(token, v)
	return v.caller, nil
}
