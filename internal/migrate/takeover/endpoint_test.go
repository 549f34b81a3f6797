package takeover

import (
	"fmt"
	"strings"
	"testing"
)

func describe(e Endpoint, err error) string {
	switch e := e.(type) {
	case *file:
		return e.path
	case shared:
		if both, ok := e.server.(eitherServer); ok {
			return describe(shared{both[0]}, nil) + " or " + describe(shared{both[1]}, nil)
		}
		if p, ok := e.server.(postgres); ok {
			return p.url + p.pool
		}
		return e.server.(mysqlServer).datastore
	}
	return fmt.Sprintf("%T %v", e, err)
}

func TestParse(t *testing.T) {
	t.Chdir("/")
	ca := Options{CAFile: "/a ca"}
	for _, tt := range []struct {
		endpoint string
		opt      Options
		want     string
	}{
		{"", Options{}, "/db/state.db"},
		{"sqlite://", Options{}, "/db/state.db"},
		{"sqlite://a%20b.db?_journal=WAL", Options{}, "/a%20b.db"},
		{"sqlite://file:a%20b.db", Options{}, "/a b.db"},
		{"sqlite://file:///k0s/a%20b.db?mode=rwc", Options{}, "/k0s/a b.db"},
		{"sqlite://file:100%.db", Options{}, "/100%.db"},
		{"sqlite://file:/a%20b/100%.db", Options{}, "/a b/100%.db"},
		{"sqlite://file:x?cache=shared&mode=memory", Options{}, "takeover.memory"},
		{"sqlite://file::memory:", Options{}, "takeover.memory"},
		{"memory://", Options{}, "takeover.memory"},
		{"postgres://", Options{}, "postgres://postgres:postgres@localhost/kubernetes?connect_timeout=5"},
		{"postgresql://u:p%40@h:1/Up", Options{MaxConnections: 6}, "postgres://u:p%40@h:1/up?connect_timeout=5&pool_max_conns=6"},
		{"postgres://h/d?password=a+b%20c&options=-c+a", Options{}, "postgres://h/d?connect_timeout=5&options=-c%20a&password=a%2Bb%20c"},
		{"postgres://h/d?search_path=a+b,+c", Options{}, "postgres://h/d?connect_timeout=5&search_path=a%2Bb%2C%20c"},
		{"postgres://h/?dbname=a+b", Options{}, "name the database in the URL's path"},
		{"postgres://h/?database=a%20b", Options{}, "name the database in the URL's path"},
		{"postgres://h/d?dbname=", Options{}, "name the database in the URL's path"},
		{"postgres://u@h?sslmode=disable&options=-c%20a", Options{}, "postgres://u@h/kubernetes?connect_timeout=5&options=-c%20a&sslmode=disable"},
		{"mysql://", Options{}, "mysql://root:@/kubernetes?socket=%2Fvar%2Frun%2Fmysqld%2Fmysqld.sock"},
		{"mysql://u:p/@?@tcp(h)/", Options{}, "mysql://u:p%2F%40%3F@h:3306/kubernetes?"},
		{"mysql://u@tcp(h:1)/d?tls=false", ca, "mysql://u:@h:1/d?ssl-ca=%2Fa+ca&ssl-cert=&ssl-key=&ssl-mode=VERIFY_IDENTITY"},
		{"mysql://u@tcp(h:1)/d", Options{CAFile: "ca", SkipVerify: true}, "mysql://u:@h:1/d?ssl-cert=&ssl-key=&ssl-mode=REQUIRED"},
		{"mysql://u@tcp(h:1)/d?tls=skip-verify", ca, "mysql://u:@h:1/d?ssl-cert=&ssl-key=&ssl-mode=REQUIRED"},
		{"mysql://u%3Ap%40tcp%28h%29%2Fd", Options{}, "mysql://u:p@h:3306/d?"},
		{"mysql://u:p%40@tcp(h)/d", Options{}, "mysql://u:p%2540@h:3306/d? or mysql://u:p%40@h:3306/d?"},
		{"postgres://u@h/d", ca, "/a ca"}, // the file is missing
		{"sqlite:///data/", Options{}, "name a file"},
		{"litestream://state.db", Options{}, "KEELSON_CONTINUOUS_BACKUP"},
		{"nats://", Options{}, "no nats driver"},
		{"https://etcd:2379", Options{}, "address of an etcd"},
		{"sqlite", Options{}, "write sqlite://FILE"},
	} {
		if got := describe(Parse(tt.endpoint, tt.opt)); !strings.Contains(got, tt.want) {
			t.Errorf("%q: got %q, want %q", tt.endpoint, got, tt.want)
		}
	}
}

// FuzzParse: no error shows the password.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{"h/d", "h:x/d", "tcp(h/d", "tcp(h)/d?x=%", "h/d?sslmode=x", "h#/d", "unix(/s)/a`b"} {
		f.Add("", seed)
		f.Add("/%", seed)
	}
	f.Fuzz(func(t *testing.T, password, rest string) {
		const secret = "hunter2"
		if strings.Contains(password+rest, secret) || strings.Contains(password, "@") {
			return
		}
		for _, scheme := range []string{"postgres://", "mysql://", "postgres:/", "nats://"} {
			if _, err := Parse(scheme+"u:"+secret+password+"@"+rest, Options{}); err != nil && strings.Contains(err.Error(), secret) {
				t.Errorf("%s: %v", scheme, err)
			}
		}
	})
}
