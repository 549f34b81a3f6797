package mysql

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/secretfile"
	"github.com/keelson-io/keelson/internal/sqllog"
)

// DefaultDatabase is used if the URL names no database.
const DefaultDatabase = "keelson"

const (
	defaultPort  = "3306"
	defaultConns = 8
	minConns     = sqllog.MinConns
)

// escapes says how to correct the most frequent cause of errors.
const escapes = "in a password, write / as %2F, @ as %40, : as %3A, % as %25, # as %23 and ? as %3F"

// goPlace matches a place as Go's driver, and so kine, writes it: tcp(host:port) or
// unix(path).
var goPlace = regexp.MustCompile(`^(?:(.*)@)?(tcp|unix)\(([^()]*)\)(/.*)?$`)

// databaseName allows names that need no escape in a URL, and only backquotes in SQL.
var databaseName = regexp.MustCompile(`^[A-Za-z0-9_$-]{1,64}$`)

// settings is a parsed URL.
type settings struct {
	hosts    []string // host:port, in the order in which they are tried
	socket   string   // the path of a unix socket, instead of hosts
	user     string
	password string // empty if the URL has none
	file     string // a file with the password
	database string
	conns    int
	tls      tlsSettings
}

// Is reports whether text is meant to be the URL of a MySQL or MariaDB database.
func Is(text string) bool {
	scheme, _, ok := strings.Cut(text, "://")
	return ok && slices.Contains(Driver{}.Schemes(), strings.ToLower(scheme))
}

// CheckURL returns an ErrURL for mistakes in a URL that can be found without connecting.
func CheckURL(raw string) error {
	_, err := parseURL(raw)
	return err
}

// parseURL parses a URL. Errors never repeat it, since it may have a password.
func parseURL(raw string) (*settings, error) {
	s, err := readURL(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	return s, nil
}

func readURL(raw string) (*settings, error) {
	if !Is(raw) {
		return nil, errors.New("write " + Driver{}.Usage())
	}
	_, rest, _ := strings.Cut(raw, "://")
	s := &settings{database: DefaultDatabase, conns: defaultConns}
	var params string
	var err error
	if place, query, _ := cutLast(rest, "?"); goPlace.MatchString(place) {
		params = query
		err = s.readGo(goPlace.FindStringSubmatch(place))
	} else {
		rest, params, _ = strings.Cut(rest, "?")
		err = s.readPlace(rest)
	}
	if err != nil {
		return nil, err
	}
	if err := s.readParams(params); err != nil {
		return nil, err
	}
	switch {
	case !databaseName.MatchString(s.database):
		return nil, errors.New("the database's name: use 1 to 64 letters, digits, _, $ and -")
	case s.socket != "" && len(s.hosts) > 0:
		return nil, errors.New("host and socket are both set: remove one")
	case s.socket == "" && len(s.hosts) == 0:
		s.hosts = []string{net.JoinHostPort("localhost", defaultPort)}
	case s.conns < minConns:
		return nil, fmt.Errorf("pool_max_conns=%d is too low: use at least %d", s.conns, minConns)
	}
	if s.user == "" {
		s.user = os.Getenv("USER")
	}
	return s, s.tls.check()
}

// cutLast is strings.Cut at the last sep. Go's driver does not escape passwords, so a
// password may contain sep, too.
func cutLast(s, sep string) (before, after string, found bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+len(sep):], true
}

// readGo reads the parts of a goPlace, in which nothing is escaped.
func (s *settings) readGo(parts []string) error {
	s.user, s.password, _ = strings.Cut(parts[1], ":")
	if database := strings.TrimPrefix(parts[4], "/"); database != "" {
		s.database = database
	}
	if parts[2] == "unix" {
		s.socket = parts[3]
		return nil
	}
	return s.readHosts(parts[3])
}

// readPlace reads user:password@host:port,host:port/database.
func (s *settings) readPlace(text string) (err error) {
	if i := strings.IndexAny(text, "@/"); i >= 0 && text[i] == '@' {
		user, password, _ := strings.Cut(text[:i], ":")
		if s.user, err = url.PathUnescape(user); err == nil {
			s.password, err = url.PathUnescape(password)
		}
		if err != nil {
			return errors.New("the user or password has a % without two hexadecimal digits: " + escapes)
		}
		text = text[i+1:]
	}
	if strings.Contains(text, "@") {
		return errors.New("it has an unexpected @: " + escapes)
	}
	hosts, database, _ := strings.Cut(text, "/")
	if database != "" {
		if s.database, err = url.PathUnescape(database); err != nil {
			return errors.New("the database's name has a % without two hexadecimal digits")
		}
	}
	return s.readHosts(hosts)
}

func (s *settings) readHosts(text string) error {
	if text == "" {
		return nil
	}
	for one := range strings.SplitSeq(text, ",") {
		host, port, err := net.SplitHostPort(one)
		if err != nil { // no port is given
			host, port = strings.Trim(one, "[]"), defaultPort
		}
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return errors.New("the port is not a number from 1 to 65535: " + escapes)
		}
		if host == "" || strings.ContainsAny(host, " ()[]%#") {
			return errors.New("the host is not a name or an address: " + escapes)
		}
		s.hosts = append(s.hosts, net.JoinHostPort(host, port))
	}
	return nil
}

// parameters lists the parameters of a URL, for people.
const parameters = "ssl-mode, ssl-ca, ssl-cert, ssl-key, password-file, socket and pool_max_conns"

// readParams reads the parameters. They have the names of the options of MySQL's
// programs, with _ or -.
func (s *settings) readParams(text string) error {
	values, err := url.ParseQuery(text)
	if err != nil {
		return errors.New("the parameters are not name=value&name=value: " + escapes)
	}
	for name, list := range values {
		value := list[len(list)-1]
		switch strings.ReplaceAll(strings.ToLower(name), "_", "-") {
		case "ssl-mode":
			s.tls.mode = strings.ToUpper(strings.ReplaceAll(value, "-", "_"))
		case "tls": // as in Go's driver
			mode, ok := goModes[strings.ToLower(value)]
			if !ok {
				return errors.New("tls: use true, false, skip-verify or preferred, or ssl-mode")
			}
			s.tls.mode = mode
		case "ssl-ca":
			s.tls.ca = value
		case "ssl-cert":
			s.tls.cert = value
		case "ssl-key":
			s.tls.key = value
		case "password-file":
			s.file = value
		case "socket":
			s.socket = value
		case "pool-max-conns":
			if s.conns, err = strconv.Atoi(value); err != nil {
				return errors.New("pool_max_conns is not a number")
			}
		default:
			return errors.New("it has an unknown parameter: use only " + parameters)
		}
	}
	return nil
}

// String names the database without any secret.
func (s *settings) String() string {
	return fmt.Sprintf("database %s on %s, as %s", s.database, s.place(), s.user)
}

func (s *settings) place() string {
	if s.socket != "" {
		return s.socket
	}
	return strings.Join(s.hosts, ",")
}

// shown returns the URL without its password, and without parameters that do not belong
// to the place.
func (s *settings) shown() string {
	if s.socket != "" {
		return fmt.Sprintf("mysql://%s@/%s?socket=%s", s.user, s.database, s.socket)
	}
	return fmt.Sprintf("mysql://%s@%s/%s", s.user, s.place(), s.database)
}

// readPassword returns the password from the first of these that is set: the file, which
// may have been renewed, the URL, the environment.
func (s *settings) readPassword() (string, error) {
	switch {
	case s.file != "":
		text, err := secretfile.Read(s.file)
		if err != nil {
			return "", fmt.Errorf("password-file: %w", err)
		}
		return text, nil
	case s.password != "":
		return s.password, nil
	}
	return os.Getenv("MYSQL_PWD"), nil
}
