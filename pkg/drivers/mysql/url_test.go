package mysql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestURL: every form in which people write a URL means what it says.
func TestURL(t *testing.T) {
	t.Setenv("USER", "me")
	for raw, want := range map[string]string{
		"mysql://u:p%40%2F@db/prod":                  "u p@/ db:3306 prod REQUIRED",
		"mysql://u@db:3307":                          "u  db:3307 keelson REQUIRED",
		"mariadb://u@a,b:3307/d":                     "u  a:3306,b:3307 d REQUIRED",
		"MYSQL://[::1]:3307/":                        "me  [::1]:3307 keelson PREFERRED",
		"mysql://u:p?/@x@tcp(db:1)/d?tls=true":       "u p?/@x db:1 d VERIFY_IDENTITY",
		"mysql://u@unix(/run/s)/d":                   "u  /run/s d PREFERRED",
		"mysql://u@/d?socket=/run/s":                 "u  /run/s d PREFERRED",
		"mysql://u@db/d?ssl-mode=verify_ca":          "u  db:3306 d VERIFY_CA",
		"mysql://u@db/d?ssl_ca=/ca.pem":              "u  db:3306 d VERIFY_IDENTITY",
		"mysql://u@db/d?tls=skip-verify":             "u  db:3306 d REQUIRED",
		"mysql://u@db/d?ssl-mode=DISABLED&tls=false": "u  db:3306 d DISABLED",

		// Only this machine is reached without TLS by default.
		"mysql://u@127.0.0.1,db/d":          "u  127.0.0.1:3306,db:3306 d REQUIRED",
		"mysql://u@db/d?ssl-mode=":          "u  db:3306 d REQUIRED",
		"mysql://u@db/d?ssl-mode=PREFERRED": "u  db:3306 d PREFERRED",

		// The stricter mode wins.
		"mysql://u@db/d?tls=preferred&ssl-mode=VERIFY_IDENTITY": "u  db:3306 d VERIFY_IDENTITY",
		"mysql://u@db/d?tls=true&ssl-mode=DISABLED":             "u  db:3306 d VERIFY_IDENTITY",
		"mysql://u@db/d?ssl-mode=REQUIRED&ssl_mode=DISABLED":    "u  db:3306 d REQUIRED",

		// URLs for kine.
		"mysql://u:ab?cd@tcp(db)/d":                                           "u ab?cd db:3306 d REQUIRED",
		"mysql://u:p@(db:1)/d":                                                "u p db:1 d REQUIRED",
		"mysql://u:a?b=/@/d":                                                  "u a?b=/ localhost:3306 d PREFERRED",
		"mysql://u@tcp(db)/k3s.prod?tls=0":                                    "u  db:3306 k3s.prod DISABLED",
		"mysql://u@tcp4(db)/a%2Fb?tls=1&loc=Europe%2FRome":                    "u  db:3306 a/b VERIFY_IDENTITY",
		"mysql://u@tcp(db)/d?parseTime=true&charset=utf8mb4,utf8&timeout=10s": "u  db:3306 d REQUIRED",
		"mysql://u@tcp(db)/d?sql_mode=%27%27&ssl-ca=/ca.pem":                  "u  db:3306 d VERIFY_IDENTITY",

		"mysql://": "me  localhost:3306 keelson PREFERRED",
	} {
		s, err := parseURL(raw)
		if err != nil {
			t.Errorf("%s: %v", raw, err)
			continue
		}
		if got := strings.Join([]string{s.user, s.password, s.place(), s.database, s.tls.mode}, " "); got != want {
			t.Errorf("%s is %q, want %q", raw, got, want)
		}
	}
	for raw, want := range map[string]string{
		"mysql://u:secret/x@h/d":                   "write / as %2F",
		"mysql://u:se%cret@h/d":                    "write / as %2F",
		"mysql://u:secret@a:1, b:2/d":              "has a space",
		"mysql://u:secret@tcp(a:1 ,b:2)/d":         "has a space",
		"mysql://u:secret@a,/d":                    "an empty entry",
		"mysql://u:secret@h:port/d":                "port",
		"mysql://u:secret@h/a%60b":                 "the database's name",
		"mysql://u:secret@h/d?socket=/s":           "remove one",
		"mysql://u:secret@h/d?serverPubKey=secret": `"serverPubKey": use only ssl-mode`,
		"mysql://u:1?secret=x@h/d":                 "an unknown parameter",
		"mysql://u@h/d?password=x&asecret=y":       "an unknown parameter",
		"mysql://u:secret@h/d?tls=secret":          "skip-verify",
		"mysql://u:secret@h/d?ssl-mode=secret":     "VERIFY_IDENTITY",
		"mysql://u:secret@h/d?ssl-ca=":             "ssl-ca is empty",
		"mysql://u:secret@h/d?ssl-cert=/c":         "set both",
		"mysql://u:secret@h/d?ssl-ca=/c&tls=false": "has no effect",
		"mysql://u:secret@h/d/":                    "the database's name",
		"mysql://u:secret@/d?pool_max_conns=1":     "at least 3",
		"mysql://u:secret@h/d?pool_max_conns=2":    "at least 3",
	} {
		if _, err := parseURL(raw); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %s", raw, err, want)
		}
	}
}

// TestPassword: the file counts before the URL, and that before the environment.
func TestPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("\ufeff of the file\r\n\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("MYSQL_PWD", "of the environment")
	for raw, want := range map[string]string{
		"mysql://u@h":                           "of the environment",
		"mysql://u:url@h":                       "url",
		"mysql://u:url@h?password-file=" + file: " of the file",
	} {
		s, err := parseURL(raw)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.readPassword(); err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", raw, got, err, want)
		}
	}
}

func TestSecondQuestionMark(t *testing.T) {
	if _, err := parseURL("mysql://u@db/d?parseTime=true?tls=true"); err == nil || !strings.Contains(err.Error(), "separate them with &") {
		t.Errorf("got %v", err)
	}
}
