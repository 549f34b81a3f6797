package check_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// mysqlDamages are the damages that need another statement in MySQL, where row 0 is the
// head, and some others. The code that finds them is the same.
var mysqlDamages = []damage{
	{"value flipped", "UPDATE keelson_log SET value = CONCAT('~', value) WHERE seq = {N}", check.KindValue},
	{"header cut", "UPDATE keelson_log SET header = SUBSTR(header, 1, 3) WHERE seq = {N}", check.KindHeader},
	{"row deleted", "DELETE FROM keelson_log WHERE seq = {N}", check.KindMissing},
	{"position", "UPDATE keelson_log SET position = position + 1000 WHERE seq = {N}", check.KindColumn},
	{"head position", "UPDATE keelson_log SET position = position + 1 WHERE seq = 0", check.KindCounters},
	{"head seq", "UPDATE keelson_log SET newest = newest + 1 WHERE seq = 0", check.KindCounters},
	{"head revision", "UPDATE keelson_log SET revision = revision - 1 WHERE seq = 0", check.KindCounters},
	{"head batch", "UPDATE keelson_log SET batch = REVERSE(batch) WHERE seq = 0", check.KindCounters},
	{"head bytes", "UPDATE keelson_log SET bytes = bytes + 1 WHERE seq = 0", check.KindCounters},
	{"epoch", "UPDATE keelson_log SET epoch = 0 WHERE seq = 0", check.KindCounters},
	{"no head", "DELETE FROM keelson_log WHERE seq = 0", check.KindCounters},
	{"freed", "UPDATE keelson_kept SET freed = freed + 1", check.KindCounters},
	{"floor beyond", "UPDATE keelson_kept SET floor = {M} + 7", check.KindCounters},
	{"no counters", "DELETE FROM keelson_kept", check.KindCounters},
	{"newest row deleted", "DELETE FROM keelson_log WHERE seq = {M}", check.KindCounters},
	{"all rows deleted", "DELETE FROM keelson_log WHERE seq > 0", check.KindCounters},
}

func TestMySQL(t *testing.T) {
	tier.Full(t)
	server := mytest.ForTest(t)
	checked := func(database string) *check.Report {
		t.Helper()
		r, err := mysql.Place(server.URL(database)).Check(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for seed := range uint64(4) {
		name := fmt.Sprintf("clean%d", seed)
		log, err := mysql.Open(t.Context(), mysql.Options{URL: server.URL(name), Logger: testaid.NoLog()})
		if err != nil {
			t.Fatal(err)
		}
		history(t, log, seed, int(100*seed))
		if r := checked(name); !r.Clean() || seed == 3 && (r.Records == 0 || r.Compacted == 0) {
			t.Errorf("seed %d: %+v", seed, r)
		}
	}
	db, err := sql.Open("mysql", server.DSN("clean3")+"?multiStatements=true")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var middle, newest int64
	if err := db.QueryRowContext(t.Context(), "SELECT MAX(seq), (SELECT MIN(l.seq) FROM keelson_log l JOIN keelson_kept k ON l.seq > k.floor + 20 WHERE LENGTH(l.value) > 10) FROM keelson_log").Scan(&newest, &middle); err != nil {
		t.Fatal(err)
	}
	for i, tt := range mysqlDamages {
		t.Run(tt.name, func(t *testing.T) {
			name := fmt.Sprintf("damaged%d", i)
			statement := "CREATE DATABASE " + name + ";"
			for _, table := range []string{"keelson_log", "keelson_kept", "keelson_version"} {
				statement += fmt.Sprintf("CREATE TABLE %s.%s LIKE clean3.%[2]s; INSERT INTO %[1]s.%[2]s SELECT * FROM clean3.%[2]s;", name, table)
			}
			statement += "USE " + name + ";" + strings.NewReplacer("{N}", fmt.Sprint(middle), "{M}", fmt.Sprint(newest)).Replace(tt.sql) + "; USE clean3"
			if _, err := db.ExecContext(t.Context(), statement); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
			if r := checked(name); !has(r, tt.want) {
				t.Errorf("%s: %+v", tt.sql, r.Findings)
			}
		})
	}
	hide := "INVISIBLE"
	if server.IsMariaDB() {
		hide = "IGNORED"
	}
	for name, change := range map[string]string{"clean1": "ALTER INDEX keelson_begins " + hide, "clean2": "RENAME COLUMN begins TO other"} {
		if _, err := db.ExecContext(t.Context(), "ALTER TABLE "+name+".keelson_log "+change); err != nil {
			t.Fatal(err)
		}
		if r := checked(name); len(r.Findings) != 1 || !strings.Contains(r.Findings[0].Problem, "servers cannot read the log") {
			t.Errorf("%s: %+v", change, r.Findings)
		}
	}
	for place, want := range map[string]error{server.URL("none"): mysql.ErrNoData, server.URL("mysql"): mysql.ErrNoData, "mysql://h:x/d": mysql.ErrURL} {
		if _, err := mysql.Place(place).Check(t.Context(), nil); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if _, err := mysql.Place(strings.Replace(server.URL("clean3"), mytest.Password, "wrong", 1)).Check(t.Context(), nil); err == nil || strings.Contains(err.Error(), "wrong") {
		t.Errorf("a wrong password: %v", err)
	}
}
