package libpq

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// The errors say what is wrong and where. They repeat nothing of the URL except the names
// of known parameters.
var (
	errScheme = errors.New("write postgres://user@host:port/database?parameters")
	errAt     = errors.New("it has an unexpected @: " + escapes)
	errHost   = errors.New("its host is not a name or an address: " + escapes)
	errSpace  = errors.New("its list of hosts has a space: write host:port,host:port")
	errPort   = errors.New("its port is not a number from 1 to 65535: " + escapes)
	errParam  = errors.New("its parameters are not name=value&name=value: " + escapes)
	errQuery  = errors.New("its parameters must begin with ?, not with &")
	errHyphen = errors.New("a parameter's name has a hyphen: write names such as password_file, sslmode and sslrootcert")
	errTLS    = errors.New("it has an unknown TLS parameter: write names such as sslmode and sslrootcert, in lower case")
)

// escapes says how to correct the most frequent cause of errors.
const escapes = "in a password, write / as %2F, @ as %40, : as %3A, % as %25, # as %23 and ? as %3F"

// URL is a parsed URL.
type URL struct {
	// Params has the decoded parameters of the URL, including host, port, user, password
	// and dbname. They may be changed before the first Config.
	Params map[string]string

	// Defaults has values for parameters that neither URL, service nor environment sets.
	Defaults map[string]string

	shown      string
	twoSchemas bool // the parameter schema has different values
}

// Is reports whether text is meant to be the URL of a PostgreSQL database.
func Is(text string) bool {
	scheme, _, ok := strings.Cut(text, "://")
	return ok && (strings.EqualFold(scheme, "postgres") || strings.EqualFold(scheme, "postgresql"))
}

// Parse reads a URL.
func Parse(raw string) (*URL, error) {
	if !Is(raw) {
		return nil, errScheme
	}
	scheme, rest, _ := strings.Cut(raw, "://")
	u := &URL{Params: map[string]string{}, Defaults: map[string]string{}, shown: scheme + "://"}
	if i := strings.IndexAny(rest, "@/"); i >= 0 && rest[i] == '@' {
		if passwordParam.MatchString(rest[:i]) { // as a user's name, it would be logged
			return nil, errAt
		}
		user, password, _ := strings.Cut(rest[:i], ":")
		if err := errors.Join(u.set("user", user), u.set("password", password)); err != nil {
			return nil, err
		}
		u.shown += user + "@"
		rest = rest[i+1:]
	}
	place, query, _ := strings.Cut(rest, "?")
	if strings.Contains(place, "@") {
		return nil, errAt
	}
	if _, after, ok := strings.Cut(place, "&"); ok && strings.Contains(after, "=") {
		return nil, errQuery // as a database's name, a password would be logged
	}
	u.shown += place
	hosts, database, _ := strings.Cut(place, "/")
	if err := u.setHosts(hosts); err != nil {
		return nil, err
	}
	if err := u.set("dbname", database); err != nil {
		return nil, err
	}
	return u, u.setParams(query)
}

// set sets a parameter to the decoded value, unless that is empty.
func (u *URL) set(name, encoded string) error {
	value, err := decode(encoded)
	if err != nil {
		return err
	}
	if value != "" {
		u.Params[name] = value
	}
	return nil
}

// setHosts reads host:port,host:port.
func (u *URL) setHosts(text string) error {
	var hosts, ports []string
	for part := range strings.SplitSeq(text, ",") {
		host, port, _ := strings.Cut(part, ":")
		if address, ok := strings.CutPrefix(part, "["); ok { // IPv6
			end := strings.IndexByte(address, ']')
			if end < 1 || end+1 < len(address) && address[end+1] != ':' {
				return errHost
			}
			host, port = address[:end], strings.TrimPrefix(address[end+1:], ":")
		}
		hosts, ports = append(hosts, host), append(ports, port)
	}
	if err := u.set("host", strings.Join(hosts, ",")); err != nil {
		return err
	}
	if strings.Join(ports, "") == "" {
		return nil
	}
	return u.set("port", strings.Join(ports, ","))
}

// secrets has the parameters that String leaves out.
var secrets = []string{"password", "sslpassword", "scram_client_key", "scram_server_key", "oauth_client_secret"}

// passwordParam matches parameters that include a password.
var passwordParam = regexp.MustCompile(`\?(.*&)?(ssl)?password=`)

// parameterName matches names that may be a setting of the server.
var parameterName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.]*$`)

// setParams reads name=value&name=value.
func (u *URL) setParams(query string) error {
	separator := "?"
	for part := range strings.SplitSeq(query, "&") {
		if part == "" {
			continue
		}
		name, encoded, ok := strings.Cut(part, "=")
		name, err := decode(name)
		if err != nil {
			return err
		}
		if ok && strings.Contains(name, "-") && !strings.Contains(query, "@") {
			return errHyphen
		}
		// Text after an unencoded ? in a password ends with an @.
		if !ok || !parameterName.MatchString(name) || !isKnown(name) && strings.Contains(encoded, "@") {
			return errParam
		}
		value, err := decode(encoded)
		if err != nil {
			return err
		}
		switch lower := strings.ToLower(name); {
		case strings.HasPrefix(lower, "ssl") && !isKnown(name) && lower != "ssl_renegotiation_limit": // the only such setting of a session
			return errTLS // the server would refuse it only after it has received the password
		case name == "ssl" && value == "true", name == "requiressl" && value == "1": // as in JDBC, and in old libpq
			name, value = "sslmode", "require"
		case name == "database": // as in pgx
			name = "dbname"
		}
		if before, ok := u.Params[name]; ok && name == "schema" && before != value {
			u.twoSchemas = true
		}
		u.Params[name] = value
		if !slices.Contains(secrets, name) {
			u.shown += separator + part
			separator = "&"
		}
	}
	return nil
}

// decode decodes %XX.
func decode(text string) (string, error) {
	decoded, err := url.PathUnescape(text)
	if err != nil {
		return "", errPercent // err would quote the text
	}
	if strings.ContainsRune(decoded, 0) {
		return "", errors.New("it has a NUL byte")
	}
	return decoded, nil
}

var errPercent = fmt.Errorf("it has a %% without two hexadecimal digits: %s", escapes)

// String returns the URL without its secrets.
func (u *URL) String() string { return u.shown }

// HasSecret reports whether the URL itself contains a secret.
func (u *URL) HasSecret() bool {
	return slices.ContainsFunc(secrets, func(name string) bool { return u.Params[name] != "" })
}
