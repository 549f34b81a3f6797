// Package jointoken turns a cluster's shared secret into TLS certificates.
//
// A token yields an Ed25519 CA key through HKDF-SHA256, so every holder derives the same CA.
// A node's own key is random, and lives in memory only. Its issuer is cross-signed by the CA of
// each token in the node's file:
//
//	node ── issuer ─┬─ CA of the old token
//	                └─ CA of the new token
//
// Two nodes therefore accept each other if their files have any token in common, which allows
// rotation. The derivation and the subject names are a wire format.
package jointoken

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	minLength = 32

	// minVariety is far below the variety of minLength random hex digits, about 24.
	minVariety = 12

	maxTokens = 4

	advice = "copy the token from another node, or for a new cluster create one with: keelson token > token"
)

// New returns a token with 260 random bits.
func New() string { return rand.Text() + rand.Text() }

var (
	generated = regexp.MustCompile(`\b[A-Z2-7]{52}\b`)

	// madeElsewhere matches a quoted argument such as openssl rand or a password generator prints.
	madeElsewhere = regexp.MustCompile(`"([[:alnum:]]{32,}|[[:alnum:]+/]{30,}={1,2})"`)
)

// placeholder matches what a shell or a template leaves behind. Anyone could guess such a token.
var placeholder = regexp.MustCompile(`^(\$[A-Z]+_[A-Z0-9_]+|\$[{(][\w.:/-]+[})]|\{\{[\w./-]+\}\}|<[\w./-]+>)$`)

// reference matches what names a secret: a template, a secret manager's URI or a path. Base64 has slashes too, so a path
// must consist of lower-case words.
var reference = regexp.MustCompile(`^(\$[{(].*[})]|\$[a-z]+_[a-z0-9_]+|\{\{.*\}\}|<.*>|%\w+%|[a-z][a-z0-9+-]+:.*[/:#].*|[~.]*(/[a-z0-9_.-]+){2,})$`)

// IsReference reports whether token looks like the name of a secret. It could also be random, so Parse accepts it.
func IsReference(token string) bool { return reference.MatchString(token) }

// Mask hides in text whatever looks like a token.
func Mask(text string) string {
	return madeElsewhere.ReplaceAllString(generated.ReplaceAllString(text, "<a token>"), `"<a token>"`)
}

// Parse returns the tokens in a file, one on each line. It ignores a byte order mark, blank
// lines, comments and surrounding spaces. Errors never quote the file.
func Parse(content []byte) (tokens []string, err error) {
	text, _, err := transform.String(unicode.BOMOverride(transform.Nop), string(content))
	if err != nil {
		return nil, errors.New("it is not a text file: " + advice)
	}
	// Appending one file to another leaves a byte order mark in the middle.
	text = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		token := strings.TrimSpace(line)
		switch {
		case token == "" || token[0] == '#':
			continue
		case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\'' }):
			return nil, fmt.Errorf("line %d is not a token, which has no spaces, quotes or non-ASCII characters: %s", i+1, advice)
		case placeholder.MatchString(token):
			return nil, fmt.Errorf("line %d is a placeholder that was not replaced with a token: %s", i+1, advice)
		case len(token) < minLength:
			return nil, fmt.Errorf("the token in line %d is too weak: it has %d characters, and needs %d random ones: %s", i+1, len(token), minLength, advice)
		case variety(token) < minVariety:
			return nil, fmt.Errorf("the token in line %d is too weak: it is a pattern, not random: %s", i+1, advice)
		}
		tokens = append(tokens, token)
	}
	switch {
	case len(tokens) == 0:
		return nil, errors.New("it has no token: " + advice)
	case len(tokens) > maxTokens:
		return nil, fmt.Errorf("it has %d tokens, and at most %d are allowed: remove the old ones", len(tokens), maxTokens)
	}
	return tokens, nil
}

// variety counts the distinct pairs of adjacent characters, except those of runs like aaa and 123.
func variety(token string) int {
	pairs := map[string]bool{}
	for i := 1; i < len(token); i++ {
		if step := int(token[i]) - int(token[i-1]); step < -1 || step > 1 {
			pairs[token[i-1:i+1]] = true
		}
	}
	return len(pairs)
}

// Certificates returns a new certificate for a node that holds tokens, and the CAs that it trusts.
func Certificates(tokens []string) (own tls.Certificate, authorities []*x509.Certificate, err error) {
	issuer, node := newSubject("keelson issuer", randomKey(), true), newSubject("keelson node", randomKey(), false)
	if own.Leaf, err = issuer.sign(node); err != nil {
		return own, nil, err
	}
	own.Certificate, own.PrivateKey = [][]byte{own.Leaf.Raw}, node.key
	for _, token := range tokens {
		seed, err := hkdf.Key(sha256.New, []byte(token), nil, "keelson peer CA v1", ed25519.SeedSize)
		if err != nil {
			return own, nil, err
		}
		ca := newSubject(authorityName, ed25519.NewKeyFromSeed(seed), true)
		root, err := ca.sign(ca)
		if err != nil {
			return own, nil, err
		}
		crossSigned, err := ca.sign(issuer)
		if err != nil {
			return own, nil, err
		}
		own.Certificate, authorities = append(own.Certificate, crossSigned.Raw), append(authorities, root)
	}
	return own, authorities, nil
}

const authorityName = "keelson token CA"

// Resembles reports whether chain claims to be derived from a token. It verifies nothing.
func Resembles(chain []*x509.Certificate) bool {
	return len(chain) > 0 && chain[len(chain)-1].Issuer.CommonName == authorityName
}

func randomKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	return ed25519.NewKeyFromSeed(seed)
}

// subject is a key and the template of its certificates.
type subject struct {
	template *x509.Certificate
	key      ed25519.PrivateKey
}

func newSubject(name string, key ed25519.PrivateKey, ca bool) subject {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name},
		// Valid on any clock. The end is RFC 5280's value for "does not expire".
		NotBefore: time.Date(1960, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA: ca, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if ca {
		template.KeyUsage = x509.KeyUsageCertSign
	}
	return subject{template, key}
}

func (s subject) sign(other subject) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, other.template, s.template, other.key.Public(), s.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
