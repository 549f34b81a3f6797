package cli

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

func TestParsePlace(t *testing.T) {
	k3s := t.TempDir()
	state := filepath.Join(k3s, "server", "db", "state.db")
	testaid.Must(t, os.MkdirAll(filepath.Dir(state), 0o700))
	conn, err := sql.Open("sqlite", state)
	testaid.Must(t, err)
	_, err = conn.Exec("CREATE TABLE kine (id INTEGER PRIMARY KEY)")
	testaid.Must(t, errors.Join(err, conn.Close()))
	etcd := t.TempDir()
	testaid.Must(t, os.MkdirAll(filepath.Join(etcd, "member", "snap"), 0o700))
	db := filepath.Join(etcd, "member", "snap", "db")
	testaid.Must(t, os.WriteFile(db, nil, 0o600))
	for text, want := range map[string]Location{
		k3s:                        {Kind: KindKine, Address: state},
		state:                      {Kind: KindKine, Address: state},
		"kine:/x":                  {Kind: KindKine, Address: "/x"},
		"kine:postgres://h/d":      {Kind: KindKine, Address: "postgres://h/d"},
		"mysql://u@tcp(h)/d":       {Kind: KindKine, Address: "mysql://u@tcp(h)/d"},
		"mysql://u:a/b@unix(/s)/d": {Kind: KindKine, Address: "mysql://u:a/b@unix(/s)/d"},
		"mysql://u@/d":             {Kind: KindKine, Address: "mysql://u@/d"},
		"mysql://u@h/d":            DataLocation(mysql.Place("mysql://u@h/d")),
		"postgres://h/d":           DataLocation(postgres.Place("postgres://h/d")),
		etcd:                       {Kind: KindFile, Address: db},
		"https://h:1,https://h:2":  {Kind: KindServer, Address: "https://h:1,https://h:2"},
	} {
		if got, err := ParseLocation(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}

	if got, err := ParseLocation("sqlite://" + state); err == nil || !strings.Contains(err.Error(), "without sqlite://") {
		t.Errorf("with kine's endpoint: %v, %v", got, err)
	}

	// With both, k3s uses its embedded etcd, so state.db is stale.
	embedded := filepath.Join(k3s, "server", "db", "etcd")
	testaid.Must(t, os.Rename(etcd, embedded))
	if got, err := ParseLocation(k3s); err == nil || !strings.Contains(err.Error(), "name "+embedded+" or "+state) {
		t.Errorf("with etcd's data beside state.db: %v, %v", got, err)
	}
	for advised, want := range map[string]Location{
		embedded: {Kind: KindFile, Address: filepath.Join(embedded, etcddir.Database)},
		state:    {Kind: KindKine, Address: state},
	} {
		if got, err := ParseLocation(advised); err != nil || got != want {
			t.Errorf("%s: %v, %v", advised, got, err)
		}
	}
}

func TestPlaces(t *testing.T) {
	work := t.TempDir()
	ours, etcds := filepath.Join(work, "ours"), filepath.Join(work, "etcds")
	for _, dir := range []string{ours, filepath.Join(etcds, "member", "snap")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	db := filepath.Join(etcds, etcddir.Database)
	if err := os.WriteFile(db, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]Location{
		"postgres://me:secret@h/d?password=x":    DataLocation(postgres.Place("postgres://me:secret@h/d?password=x")),
		"postgres://me:secret@h/d?sslpassword=x": DataLocation(postgres.Place("postgres://me:secret@h/d?sslpassword=x")),
		"sqlite:///var/lib":                      DataLocation(datadir.Place("/var/lib")),
		"sqlite:///a%20b%252F":                   DataLocation(datadir.Place("/a b%2F")),
		"http://h:1":                             {Kind: KindServer, Address: "http://h:1"},
		"unixs:///k.sock":                        {Kind: KindServer, Address: "unixs:///k.sock"},
		"file://" + db:                           {Kind: KindFile, Address: db},
		etcds:                                    {Kind: KindFile, Address: db},
		ours:                                     DataLocation(datadir.Place(ours)),
		work + "/new/":                           DataLocation(datadir.Place(work + "/new/")),
		work + "/new":                            {Kind: KindFile, Address: work + "/new"},
	} {
		got, err := ParseLocation(text)
		if err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", text, got, err, want)
		}
		if strings.Contains(got.String(), "secret") || strings.Contains(got.String(), "=x") {
			t.Errorf("%s shows a password", got)
		}
	}
	for _, text := range []string{"", "ftp://h/d", "sqlite://", "memory://x", "postgres://h/d?schema=no+name"} {
		if p, err := ParseLocation(text); err == nil {
			t.Errorf("%q is %+v", text, p)
		}
	}
}
