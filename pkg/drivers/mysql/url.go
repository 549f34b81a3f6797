package mysql

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/storage/mysqltls"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// defaultDatabase is used if the URL names no database.
const defaultDatabase = "keelson"

const (
	defaultPort  = "3306"
	defaultConns = 8
	minConns     = sqllog.MinConns
)

// escapes says how to correct the most frequent cause of errors.
const escapes = "in a password, write / as %2F, @ as %40, : as %3A, % as %25, # as %23 and ? as %3F"

// goPlace matches a place as Go's driver, and so kine, writes it: tcp(host:port) or
// unix(path).
// The password is not escaped, and may contain any character.
var goPlace = regexp.MustCompile(`^(?:(.*)@)?(tcp[46]?|unix|)\(([^()]*)\)(?:/([^?]*))?(?:\?(.*))?$`)

// goLocal matches the same form without an address, with the same groups.
var goLocal = regexp.MustCompile(`^(.*)@()()/([^?@]*)(?:\?([^@]*))?$`)

// databaseName allows names that need only backquotes in SQL. A slash or space at either end
// is a typing mistake, which must not create an empty database.
var databaseName = regexp.MustCompile(`^[\pL\pN_$.+-](?:[\pL\pN_$.+/ -]{0,62}[\pL\pN_$.+-])?$`)

// settings is a parsed URL.
type settings struct {
	hosts    []string // host:port, in the order in which they are tried
	socket   string   // the path of a unix socket, instead of hosts
	named    bool     // the URL has a database
	user     string
	password string // empty if the URL has none
	file     string // a file with the password
	database string
	conns    int
	tls      tlsSettings

	cleartext *bool // allowCleartextPasswords, if the URL has it
	noNative  bool  // allowNativePasswords=false
}

// Is reports whether text is meant to be the URL of a MySQL or MariaDB database.
func Is(text string) bool {
	scheme, _, ok := strings.Cut(text, "://")
	return ok && slices.Contains(Driver{}.Schemes(), strings.ToLower(scheme))
}

// checkURL returns an ErrURL for mistakes in a URL that can be found without connecting.
func checkURL(raw string) error {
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
	s, err := readParts(rest, goPlace.FindStringSubmatch(rest))
	if local := goLocal.FindStringSubmatch(rest); err != nil && local != nil {
		s, err = readParts(rest, local)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case !databaseName.MatchString(s.database):
		return nil, errors.New("the database's name: use 1 to 64 letters, digits, _, $, ., + and -, with / and spaces only in between")
	case s.socket != "" && len(s.hosts) > 0:
		return nil, errors.New("host and socket are both set: remove one")
	case s.conns < minConns:
		return nil, fmt.Errorf("pool_max_conns=%d is too low: use at least %d", s.conns, minConns)
	}
	if s.socket == "" && len(s.hosts) == 0 {
		s.hosts = []string{net.JoinHostPort("localhost", defaultPort)}
	}
	if s.user == "" {
		s.user = os.Getenv("USER")
	}
	return s, s.tls.check(slices.ContainsFunc(s.hosts, mysqltls.IsRemote))
}

// readParts reads the text after the scheme. goParts is nil unless it has the form of Go's driver.
func readParts(text string, goParts []string) (*settings, error) {
	s := &settings{database: defaultDatabase, conns: defaultConns}
	place, params, _ := strings.Cut(text, "?")
	var err error
	if goParts != nil {
		params, err = goParts[5], s.readGo(goParts)
	} else {
		err = s.readPlace(place)
	}
	if err != nil {
		return nil, err
	}
	return s, s.readParams(params)
}

// readGo reads the parts of a goPlace.
func (s *settings) readGo(parts []string) error {
	s.user, s.password, _ = strings.Cut(parts[1], ":")
	if err := s.readDatabase(parts[4]); err != nil {
		return err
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
	if err := s.readDatabase(database); err != nil {
		return err
	}
	return s.readHosts(hosts)
}

func (s *settings) readDatabase(text string) (err error) {
	s.named = text != ""
	if s.database, err = url.PathUnescape(cmp.Or(text, defaultDatabase)); err != nil {
		return errors.New("the database's name has a % without two hexadecimal digits")
	}
	return nil
}

func (s *settings) readHosts(text string) error {
	if text == "" {
		return nil
	}
	for one := range strings.SplitSeq(text, ",") {
		if one == "" || one != strings.TrimSpace(one) {
			return errors.New("the list of hosts has a space or an empty entry: write host:port,host:port")
		}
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
const parameters = "ssl-mode, ssl-ca, ssl-cert, ssl-key, password-file, socket, pool_max_conns and allowCleartextPasswords"

var errUnknownParam = errors.New("it has an unknown parameter: use only " + parameters)

// goIgnored are parameters of Go's driver that a URL for kine may have. keelson chooses its
// own encodings, timeouts and session, and ignoring them weakens no security.
var goIgnored = []string{
	"allowAllFiles", "allowFallbackToPlaintext", "allowOldPasswords", "charset", "checkConnLiveness", "clientFoundRows", "collation",
	"columnsWithAlias", "compress", "connectionAttributes", "interpolateParams", "loc", "maxAllowedPacket", "multiStatements", "parseTime",
	"readTimeout", "rejectReadOnly", "timeTruncate", "timeout", "writeTimeout", "time_zone", "wait_timeout", "innodb_snapshot_isolation",
}

func isIgnored(param string) bool {
	return slices.ContainsFunc(goIgnored, func(name string) bool { return strings.EqualFold(name, param) }) ||
		slices.ContainsFunc(variables, func(v variable) bool { return v.name == param })
}

// readParams reads the parameters. They have the names of the options of MySQL's
// programs, with _ or -.
func (s *settings) readParams(text string) error {
	values, err := url.ParseQuery(text)
	if err != nil {
		return errors.New("the parameters are not name=value&name=value: " + escapes)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		for _, value := range values[name] {
			maybeSecret := value == "" || strings.Contains(text, "@") || values.Has("password") || s.password != "" && strings.Contains(name, s.password)
			switch err := s.readParam(name, value); {
			case errors.Is(err, errUnknownParam) && !maybeSecret:
				return fmt.Errorf("it has the unknown parameter %q: use only %s", name, parameters)
			case err != nil:
				return err
			}
		}
	}
	return nil
}

// readParam reads one parameter. If a security setting is given twice, the stricter value wins.
func (s *settings) readParam(name, value string) (err error) {
	option := strings.ReplaceAll(strings.ToLower(name), "_", "-")
	switch option {
	case "ssl-mode":
		return s.tls.require(strings.ToUpper(strings.ReplaceAll(value, "-", "_")))
	case "tls": // as in Go's driver
		mode, ok := goModes[strings.ToLower(value)]
		if !ok {
			return errors.New("tls: use true, false, skip-verify or preferred, or ssl-mode")
		}
		return s.tls.require(mode)
	case "ssl-ca":
		if value == "" {
			return errors.New("ssl-ca is empty: name the CA's file, or remove the parameter")
		}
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
	case "allowcleartextpasswords":
		allow, err := strconv.ParseBool(value)
		if err != nil {
			return errors.New("allowCleartextPasswords: use true or false")
		}
		if s.cleartext == nil || !allow {
			s.cleartext = &allow
		}
	case "allownativepasswords":
		allow, err := strconv.ParseBool(value)
		if err != nil {
			return errors.New("allowNativePasswords: use true or false")
		}
		s.noNative = s.noNative || !allow
	default:
		if !isIgnored(name) {
			return errUnknownParam
		}
		if strings.Contains(value, "?") { // ignoring parseTime=true?tls=true would turn TLS off
			return errors.New("its parameters have a second ?: separate them with &")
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
		return fmt.Sprintf("mysql://%s@/%s?socket=%s", s.user, url.PathEscape(s.database), s.socket)
	}
	return fmt.Sprintf("mysql://%s@%s/%s", s.user, s.place(), url.PathEscape(s.database))
}

// readPassword returns the password from the first of these that is set: the file, which
// may have been renewed, the URL, the environment.
func (s *settings) readPassword() (string, error) {
	switch {
	case s.file != "":
		text, err := smallfile.ReadSecret(s.file)
		if err != nil {
			return "", fmt.Errorf("password-file: %w", err)
		}
		return text, nil
	case s.password != "":
		return s.password, nil
	}
	return os.Getenv("MYSQL_PWD"), nil
}

// allowsCleartext reports whether the server may ask for the password itself, as it does for
// tokens, PAM and LDAP. That needs a verified server or the user's consent, and never happens
// over unencrypted TCP.
func (s *settings) allowsCleartext() bool {
	if s.cleartext == nil {
		return s.socket == "" && s.tls.mode == tlsVerifyIdentity
	}
	return *s.cleartext && (s.socket != "" || s.tls.mode != tlsDisabled && s.tls.mode != tlsPreferred)
}

// explainLogin replaces the driver's message for a login method that it refuses.
func (s *settings) explainLogin(err error) error {
	if errors.Is(err, mysql.ErrUnknownPlugin) {
		return fmt.Errorf("%w: keelson does not support the user's authentication plugin: use a password, or for PAM on MariaDB, "+
			"start the server with pam_use_cleartext_plugin=ON", ErrURL)
	}
	if !errors.Is(err, mysql.ErrCleartextPassword) {
		return mysqltls.Explain(err)
	}
	advice := "set ssl-mode=VERIFY_IDENTITY, and name the server's CA with ssl-ca unless this machine trusts it"
	if s.socket != "" || s.cleartext != nil && !*s.cleartext {
		advice = "set allowCleartextPasswords=true"
	}
	return fmt.Errorf("%w: the server asks for the password in clear text, as it does for tokens: %s", ErrURL, advice)
}
