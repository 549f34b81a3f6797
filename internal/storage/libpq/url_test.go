package libpq

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// TestMistakes: a password that is not encoded is refused with a message that says what
// to write, or is read as psql reads it. No part of the password is in an error or in the
// text that is shown, and none is looked up as a host.
func TestMistakes(t *testing.T) {
	for _, tt := range []struct {
		url  string
		want error // nil: a password as psql reads it
	}{
		{"postgres://u:geh/eim@db/k", errAt},
		{"postgres://u:geh/eim@db:5432/k?sslmode=disable", errAt},
		{"postgres://u:12/eim@db/k", errAt},
		{"postgres://u:geh@eim@db/k", errAt},
		{"postgres://u:geh@eim/k@db/k", errAt},
		{"postgres://u:geh@eim:5@db/k", errAt},
		{"postgres://db?password=geheim&user=u@tenant", errAt},
		{"postgres://db:5432?user=u&password=geh@eim", errAt},
		{"postgres://u:geh%zzeim@db/k", errPercent},
		{"postgres://u:geheim%@db/k", errPercent},
		{"postgres://u:geheim%4@db/k", errPercent},
		{"postgres://u:geh/eim?x@db/k", errParam},
		{"postgres://u:12/geh?eim=1@db/k", errParam},
		{"postgres://u:geh/eim", errPort},
		{"postgres://u:geh[/eim", errPort},
		{"postgres://[geheim", errHost},
		{"postgres://u@[geheim]x/k", errHost},
		{"postgres://u:5@geh eim/k", errHost},
		{"postgres://u:geheim@a:1, b:2/k", errSpace},
		{"postgres:/u:geheim@db/k", errScheme},
		{"postgres//u:geheim@db/k", errScheme},
		{"\"postgres://u:geheim@db/k\"", errScheme},
		{"u:geheim@db/k", errScheme},
		{"postgres://u@db/k?geh+eim=1", errParam},
		{"postgres://u@db/k?geheim", errParam},
		{"postgres://u@db/k&password=geheim", errQuery},
		{"postgres://u@db/k?password-file=geheim", errHyphen},
		{"postgres://u:geheim@db/k?sslMode=verify-full", errTLS},
		{"postgres://u:geheim@db/k?ssl_mode=verify-full", errTLS},
		{"postgres://u:geh#eim@db/k", nil},
		{"postgres://u:geh?eim@db/k", nil},
		{"postgres://u:geh:eim@db/k", nil},
		{"postgres://u:geh[eim@db/k", nil},
		{"postgres://u:geh%2Feim@db/k", nil},
		{"postgres://u@db/k?password=geh@eim&sslpassword=geheim", nil},
	} {
		u, err := Parse(tt.url)
		if err == nil {
			_, err = u.Config()
		}
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", tt.url, err, tt.want)
		}
		var said string
		if err != nil {
			said = err.Error()
		} else {
			said = u.String()
			if !u.HasSecret() || u.Params["host"] != "db" || u.Params["user"] != "u" || u.Params["dbname"] != "k" {
				t.Errorf("%s: %v", tt.url, u.Params)
			}
		}
		if strings.Contains(said, "geh") || strings.Contains(said, "eim") {
			t.Errorf("%s: a part of the password is in %q", tt.url, said)
		}
	}
}

// TestString: String shows the URL as it was written, without secrets.
func TestString(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://u:geheim@h1:1,h2/d?sslmode=disable&password=x&port=7": "postgres://u@h1:1,h2/d?sslmode=disable&port=7",
		"postgresql:///d?password=x&options=-c%20a%3Db":                   "postgresql:///d?options=-c%20a%3Db",
		"postgres://%2Fvar%2Frun":                                         "postgres://%2Fvar%2Frun",
		"postgres://@/d?host=/tmp":                                        "postgres://@/d?host=/tmp",
	} {
		u, err := Parse(text)
		if err != nil || u.String() != want {
			t.Errorf("%s: %q, %v; want %q", text, u, err, want)
		}
	}
}

// TestHosts: each host may have its own port and address.
func TestHosts(t *testing.T) {
	for text, want := range map[string][]string{
		"postgres://a,b:7,[::1]:8,%2Ftmp/d?sslmode=disable":                 {"a:5432", "b:7", "[::1]:8", "/tmp/.s.PGSQL.5432"},
		"postgres://a,b/d?sslmode=disable&port=7":                           {"a:7", "b:7"},
		"postgres://a,b/d?sslmode=prefer":                                   {"a:5432", "a:5432", "b:5432", "b:5432"},
		"postgres://a,b/d?sslmode=disable&hostaddr=127.0.0.1,::1&port=7,8":  {"127.0.0.1:7", "[::1]:8"},
		"postgres:///d?sslmode=disable&hostaddr=127.0.0.1":                  {"127.0.0.1:5432"},
		"postgres://a,b,c/d?sslmode=disable&load_balance_hosts=random":      {"a:5432", "b:5432", "c:5432"},
		"postgres://a:1,b:2/d?host=/x,c&sslmode=disable&gssencmode=disable": {"/x/.s.PGSQL.1", "c:2"},
	} {
		u, err := Parse(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		c, err := u.Config()
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		got := []string{pgconnAddress(c.Host, portOf(c.Port))}
		for _, f := range c.Fallbacks {
			got = append(got, pgconnAddress(f.Host, portOf(f.Port)))
		}
		if strings.Contains(text, "random") {
			slices.Sort(got)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

// TestRefused: parameters are refused if they have a wrong value, or would make a
// connection less safe than they say.
func TestRefused(t *testing.T) {
	for param, want := range map[string]string{
		"gssencmode=require":                "gssencmode",
		"gssencmode=always":                 "gssencmode",
		"replication=database":              "replication",
		"load_balance_hosts=yes":            "load_balance_hosts",
		"keepalives_idle=soon":              "keepalives_idle",
		"ssl_min_protocol_version=SSLv3":    "ssl_min_protocol_version",
		"hostaddr=db.example.com":           "hostaddr",
		"port=1,2":                          "ports",
		"port=0":                            "port",
		"sslmode=on":                        "sslmode",
		"channel_binding=maybe":             "channel_binding",
		"require_auth=face":                 "require_auth",
		"target_session_attrs=any,standby":  "target_session_attrs",
		"sslmode=verify-ca&sslcrl=/none":    "sslcrl",
		"sslmode=verify-ca&sslcrldir=/none": "sslcrldir",
		"password_file=/none":               "password_file",
		"service=none":                      "service",
	} {
		u, err := Parse("postgres://u@db/k?" + param)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := u.Config(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", param, err)
		}
	}
}

// TestRequireSSL: the old ways to require TLS leave no attempt in clear text.
func TestRequireSSL(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for query, variable := range map[string]string{"": "1", "sslmode=": "1", "requiressl=1": ""} {
		t.Setenv("PGREQUIRESSL", variable)
		u, err := Parse("postgres://u@db/k?" + query)
		if err != nil {
			t.Fatal(err)
		}
		if c, err := u.Config(); err != nil || c.TLSConfig == nil || len(c.Fallbacks) > 0 {
			t.Errorf("%q with PGREQUIRESSL=%s does not require TLS: %v", query, variable, err)
		}
	}
}
