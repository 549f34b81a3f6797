package libpq

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/jackc/pgpassfile"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// password returns the password for a host: from password_file, or from the places where
// libpq finds it.
func (s settings) password(h host, database, user string) (string, error) {
	if file := s["password_file"]; file != "" {
		return readPassword(file)
	}
	if s["password"] != "" {
		return s["password"], nil
	}
	if err := smallfile.Check(s["passfile"], smallfile.MaxText); err != nil {
		return "", fmt.Errorf("passfile: %w", err)
	}
	lines, err := pgpassfile.ReadPassfile(s["passfile"])
	if err != nil {
		return "", nil //nolint:nilerr // as libpq: the server may want none
	}
	password := lines.FindPassword(h.name, h.port, database, user)
	if password == "" && strings.HasPrefix(h.name, "/") {
		password = lines.FindPassword("localhost", h.port, database, user)
	}
	return password, nil
}

// readPassword reads a file with only a password, as mounted secrets have it.
func readPassword(file string) (string, error) {
	password, err := smallfile.ReadSecret(file)
	if err != nil {
		return "", fmt.Errorf("password_file: %w", err)
	}
	switch {
	case password == "":
		return "", fmt.Errorf("password_file: %s is empty", file)
	case strings.ContainsAny(password, "\n\x00"):
		return "", fmt.Errorf("password_file: %s has more than a password: for lines of host:port:database:user:password use passfile", file)
	}
	return password, nil
}

// pgconnAddress returns the address of a connection to host: a socket or host:port.
func pgconnAddress(host, port string) string {
	if strings.HasPrefix(host, "/") {
		return filepath.Join(host, ".s.PGSQL."+port)
	}
	return net.JoinHostPort(host, port)
}

var errPeer = errors.New("requirepeer: the server runs as another user")

// CheckPrivate refuses a password in a file that every user can read.
func (u *URL) CheckPrivate() error {
	s, service, err := u.collect()
	if err != nil {
		return err
	}
	files := []string{cmp.Or(s["password_file"], s["passfile"])}
	if s["password_file"] == "" && s["password"] != "" { // passfile is not read then
		files = nil
	}
	if service.params["password"] != "" {
		files = append(files, service.file)
	}
	for _, file := range files {
		err = errors.Join(err, smallfile.CheckPrivate(file))
	}
	return err
}
