package transfer

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// takenOver leaves one write of kine and one of keelson in the tenant. It calls between when
// kine has stopped.
func (n tenant) takenOver(t *testing.T, between func()) *ledger {
	t.Helper()
	l := &ledger{revisions: map[string]int64{}}
	k := n.launch(t, harness.Tool(t, "kine"))
	testaid.Must(t, l.create(t.Context(), k.await(t), "kine"))
	testaid.Must(t, k.Stop())
	between()
	k = n.launch(t, harness.KeelsonBinary(t))
	testaid.Must(t, l.create(t.Context(), k.await(t), "keelson"))
	testaid.Must(t, k.Stop())
	return l
}

// serves starts keelson, and expects this many keys of a ledger.
func (n tenant) serves(t *testing.T, keys int) {
	t.Helper()
	k := n.launch(t, harness.KeelsonBinary(t))
	if got := strings.Count(listing(t, k.await(t), 0), "\n/registry/ledger/"); got != keys {
		t.Errorf("keelson has %d keys, want %d", got, keys)
	}
	testaid.Must(t, k.Stop())
}

// advice returns the end of the error with which keelson refuses to start, after intro.
func (n tenant) advice(t *testing.T, intro string) string {
	t.Helper()
	log := n.launch(t, harness.KeelsonBinary(t), "--log-format=json").exits(t, intro)
	return strings.ReplaceAll(regexp.MustCompile(intro + `((?:\\"|[^"])*)"`).FindStringSubmatch(log)[1], `\"`, `"`)
}

func (n tenant) run(t *testing.T, sql string) {
	t.Helper()
	_, err := n.query(sql)
	testaid.Must(t, err)
}

// TestDropInStaleTable: Kamaji's move fails, and a restored kine table or lost data stops keelson
// until the operator follows its advice.
func TestDropInStaleTable(t *testing.T) {
	tier.Full(t)
	for name, create := range map[string]func(*testing.T) tenant{"postgres": postgresTenant, "mysql": mysqlTenant} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := create(t)
			const inDatabase = "run this in the database: "
			save, restore := "CREATE TABLE dump LIKE kine; INSERT dump SELECT * FROM kine", "DROP TABLE kine; CREATE TABLE kine LIKE dump; INSERT kine SELECT * FROM dump"
			move := func() (err error) { // Kamaji's dump asks for each table by its unquoted name
				tables, err := n.query("SHOW TABLES")
				for i := 0; err == nil && i < len(tables); i++ {
					_, err = n.query("SHOW CREATE TABLE " + tables[i])
				}
				return err
			}
			lose := "DROP DATABASE IF EXISTS lost; CREATE DATABASE lost; " + `RENAME TABLE keelson_log TO lost.a, keelson_kept TO lost.b, keelson_version TO lost.c, ` +
				`keelson_deadline TO lost.d, keelson_history TO lost.e`
			if name == "postgres" {
				save = "CREATE TABLE dump (LIKE kine); INSERT INTO dump SELECT * FROM kine; CREATE TABLE target (LIKE kine)"
				restore = "DROP TABLE kine; CREATE TABLE kine (LIKE dump); INSERT INTO kine SELECT * FROM dump; ALTER TABLE kine OWNER TO tenant"
				lose = "DROP SCHEMA keelson CASCADE"
				move = func() error {
					rows, err := n.query("COPY kine TO STDOUT")
					testaid.Must(t, err)
					_, err = n.query("COPY target FROM STDIN;\n" + strings.Join(rows, "\n") + "\n\\.\n")
					return err
				}
			}
			n.takenOver(t, func() { n.run(t, save); testaid.Must(t, move()) })
			if move() == nil {
				t.Error("Kamaji's move succeeds")
			}
			if out, err := tryKeelson(t, []string{"KEELSON_FROM=kine:" + n.endpoint}, "import", "--dry-run", "--while-running"); err == nil || !strings.Contains(out, "stale") {
				t.Errorf("import of the stale table: %v\n%s", err, out)
			}

			n.run(t, restore)
			n.advice(t, "keelson export --force")
			n.exportSays(t, false, "both have data")
			n.exportSays(t, true, "kine can continue", "--force")
			n.serves(t, 2)

			n.run(t, restore)
			n.run(t, n.advice(t, inDatabase))
			n.serves(t, 1)

			n.run(t, lose)
			n.exportSays(t, false, "its data is missing")
			n.run(t, n.advice(t, inDatabase))
			n.serves(t, 1)
		})
	}
}

// TestDropInStaleFile: a restored or deleted file stops keelson until
// the operator follows its advice.
func TestDropInStaleFile(t *testing.T) {
	tier.Full(t)
	n := sqliteTenant(t)
	backup := n.file + ".backup"
	shell := func(line string) {
		if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	n.takenOver(t, func() { shell("cp " + n.file + " " + backup) }) // a stopped kine leaves no write-ahead log
	fails(t, "stale", "import", "--dry-run", "--from", filepath.Dir(n.file))
	fails(t, "stale", "import", "--dry-run", "--from", n.file+".before-keelson")

	for _, damage := range []string{"rm " + n.file, "cp " + backup + " " + n.file} {
		shell(damage)
		command, _, _ := strings.Cut(n.advice(t, "run keelson "), ". To discard")
		shell(harness.KeelsonBinary(t) + " " + command)
		n.serves(t, 2)
	}
	shell("cp " + backup + " " + n.file)
	n.advice(t, "move that directory away")
	testaid.Must(t, os.Rename(n.file+".keelson", n.file+".discarded"))
	n.serves(t, 1)

	testaid.Must(t, os.RemoveAll(n.file+".keelson"))
	shell(n.advice(t, "lose all later writes, run "))
	n.serves(t, 1)
}

// TestDropInMove: export moves a tenant to another database, and replaces data only with --force.
func TestDropInMove(t *testing.T) {
	tier.Full(t)
	from, to := sqliteTenant(t), postgresTenant(t)
	l := from.takenOver(t, func() {})
	source := "--from=" + from.file + ".keelson"
	to.exportSays(t, false, "neither kine nor keelson has data")
	to.exportSays(t, true, "kine can continue", source)
	to.exportSays(t, false, "--force replaces it", source)
	k := to.launch(t, harness.Tool(t, "kine"))
	l.verify(t, k.await(t))
	testaid.Must(t, k.Stop())
	to.exportSays(t, true, "kine can continue", source, "--force")
	k = to.launch(t, harness.KeelsonBinary(t))
	l.verify(t, k.await(t))
	to.exportSays(t, false, "keelson is running", source, "--force")
}

// TestDropInSearchPath: clusters that share a database stay apart, and the database is created.
func TestDropInSearchPath(t *testing.T) {
	tier.Full(t)
	p := harness.StartPostgres(t)
	public := tenant{endpoint: "postgres://keelson@/?host=" + p.Dir} // its user has the name of keelson's default schema
	public.serves(t, 0)
	public.kineFails(t)
	_, err := p.Query("\\c kubernetes\nCREATE SCHEMA other")
	testaid.Must(t, err)
	other := tenant{endpoint: public.endpoint + "&search_path=other"}
	other.takenOver(t, func() {})
	public.serves(t, 0)
	other.serves(t, 2)
}
