package listen

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
)

// readToken is readFiles for a TokenFile, which takes the certificate's slot.
func (c *Certs) readToken() (found fileContents, err error) {
	name := c.files.TokenFile
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && !info.IsDir() && c.content[0] != nil {
		return c.content, nil // a pipe can be read only once
	}
	found[0], err = smallfile.Read(name, smallfile.MaxText)
	if err == nil {
		return found, nil
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok && c.content[0] == nil && mayBeToken(name) {
		if err = failed.Err; !errors.Is(err, fs.ErrPermission) { // without the name
			return found, fmt.Errorf("--token-file: %w; its value looks like a token, and is not shown: name a file that contains the token", err)
		}
	}
	if errors.Is(err, fs.ErrPermission) {
		return found, fmt.Errorf("--token-file: %w: let the user that keelson runs as (%d) read it", err, os.Getuid())
	}
	return found, fmt.Errorf("--token-file: %w", err)
}

// mayBeToken reports whether a file's name could hold a secret. Base64 has slashes, so a long path
// counts too, unless its directory exists and its last element is no token.
func mayBeToken(name string) bool {
	if dir, base := filepath.Split(name); len(filepath.Clean(dir)) > 1 {
		if _, err := os.Stat(dir); err == nil {
			name = base
		}
	}
	words := strings.FieldsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\'' })
	return slices.ContainsFunc(words, func(word string) bool {
		_, err := jointoken.Parse([]byte(strings.TrimLeft(word, "#")))
		return err == nil
	})
}

// loadToken is load for a TokenFile.
func (c *Certs) loadToken(content []byte) (*certState, error) {
	tokens, err := jointoken.Parse(content)
	if err != nil {
		return nil, fmt.Errorf("--token-file %s: %w", c.files.TokenFile, err)
	}
	if slices.ContainsFunc(tokens, jointoken.IsReference) {
		c.log.Warnf("--token-file %s holds what looks like a path or an unexpanded reference to a secret, which anyone could guess: rotate to a token from keelson token", c.files.TokenFile)
	}
	own, authorities, err := jointoken.Certificates(tokens)
	if err != nil {
		return nil, err
	}
	roots := certPool(authorities)
	return &certState{
		config: &tls.Config{
			Certificates: []tls.Certificate{own},
			ClientCAs:    roots,
			ClientAuth:   tls.RequireAndVerifyClientCert,
			NextProtos:   []string{"h2", "http/1.1"},
			MinVersion:   tls.VersionTLS13,

			SessionTicketsDisabled: true, // see config
		},
		authorities: authorities,
		cert:        expiryOfChain(own),
		// A client's check of the server, without the host name: the token is the identity,
		// and any holder could issue itself any name.
		verify: func(state tls.ConnectionState) error {
			chain := state.PeerCertificates // crypto/tls refuses a server without one
			_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: certPool(chain[1:])})
			return err
		},
	}, nil
}

// TokenIDs identifies the tokens in use, and is empty without a TokenFile. The IDs are derived from
// public keys, so they are not secret.
func (c *Certs) TokenIDs() (ids []string) {
	if c.files.TokenFile == "" {
		return nil
	}
	state, _ := c.reload()
	for _, ca := range state.authorities {
		sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
		ids = append(ids, hex.EncodeToString(sum[:4]))
	}
	return ids
}

// tokenRejection explains a handshake in which either side refused the other's certificate.
func (c *Certs) tokenRejection(err error) string {
	if c.files.TokenFile == "" {
		return ""
	}
	remote, _ := errors.AsType[*net.OpError](err)
	alert := func(a tls.AlertError) bool {
		return remote != nil && remote.Op == "remote error" && remote.Err.Error() == a.Error()
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError)) ||
		alert(alertBadCertificate) || alert(alertUnknownAuthority) || strings.HasSuffix(err.Error(), "client didn't provide a certificate") {
		return fmt.Sprintf("the other side has a different token than %s, or none: give every node the same --token-file, and use peer URLs only between nodes", c.files.TokenFile)
	}
	return ""
}
