package transfer

import (
	"os"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestDropInAlteredColumn: the export accepts the keys that the table's own column holds, and no others.
func TestDropInAlteredColumn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n := mysqlTenant(t)
	k := n.launch(t, harness.Tool(t, "kine"))
	c := k.await(t)
	n.run(t, "ALTER TABLE kine MODIFY name VARCHAR(700) CHARACTER SET latin1 COLLATE latin1_bin")
	keys := []string{"/a/müller", "/a/Admin", "/a/admin", "/a/" + strings.Repeat("ü", 697)}
	for _, key := range keys {
		_, err := c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "v")).Commit()
		testaid.Must(t, err)
	}
	testaid.Must(t, k.Stop())
	for _, key := range []string{"/b/日本", "/b/" + strings.Repeat("x", 698), "/b/fits"} {
		k = n.launch(t, harness.KeelsonBinary(t))
		c = k.await(t)
		_, err := c.Delete(t.Context(), "/b/", clientv3.WithPrefix())
		testaid.Must(t, err)
		_, err = c.Put(t.Context(), key, "v")
		testaid.Must(t, err)
		testaid.Must(t, k.Stop())
		if key != "/b/fits" {
			n.exportSays(t, false, key+`" in this database, where a key has at most 700 characters of the character set latin1`, "--dry-run")
		}
	}
	n.exportSays(t, true, "would give kine", "--dry-run")
	n.exportSays(t, true, "kine can continue")
	c = n.launch(t, harness.Tool(t, "kine")).await(t)
	for _, key := range keys {
		got, err := c.Get(t.Context(), key)
		testaid.Must(t, err)
		if len(got.Kvs) != 1 || string(got.Kvs[0].Key) != key {
			t.Errorf("kine has %v for %s", got.Kvs, key)
		}
	}
}

// TestDropInTrigger: the export names a trigger as the cause of its failure, and works without it.
func TestDropInTrigger(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n := postgresTenant(t)
	n.takenOver(t, func() {})
	n.run(t, `CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_notify(''kine'', NEW.name); RETURN NEW; END';
		CREATE TRIGGER announce AFTER INSERT ON kine FOR EACH ROW EXECUTE FUNCTION announce()`)
	n.exportSays(t, false, "drop the trigger")
	n.run(t, "DROP TRIGGER announce ON kine")
	n.exportSays(t, true, "kine can continue")
}

// TestDropInOnlyTheMarker: keelson does not offer kine's old file if that is missing as well.
func TestDropInOnlyTheMarker(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n := sqliteTenant(t)
	n.takenOver(t, func() {})
	testaid.Must(t, os.RemoveAll(n.file+".keelson"))
	testaid.Must(t, os.Remove(n.file+".before-keelson"))
	k := n.launch(t, harness.KeelsonBinary(t))
	k.exits(t, "has no data: restore it")
	if log := string(k.Log()); strings.Contains(log, ".before-keelson") {
		t.Error(log)
	}
}
