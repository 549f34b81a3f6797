package postgres_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestByteaOutput reads keys and values that arrive as text in the server's older format.
func TestByteaOutput(t *testing.T) {
	log := suite.OpenLog(t, t.Name(), "default_query_exec_mode=exec", "bytea_output=escape")
	defer log.Close()
	all := make([]byte, 0, 1024)
	for i := range 256 {
		all = append(all, byte(i), '\\', 'x', byte(i))
	}
	batch := sharedtest.Put(eventlog.Head{}, string(all))
	batch.Records[0].Value = all
	if err := log.Append(t.Context(), &batch); err != nil {
		t.Fatal(err)
	}
	batches, err := log.Tail(t.Context(), 0, 1)
	if err != nil || len(batches) != 1 {
		t.Fatalf("Tail: %v, %v", batches, err)
	}
	if r := batches[0].Records[0]; string(r.Key) != string(all) || string(r.Value) != string(all) {
		t.Errorf("%q has the value %q", r.Key, r.Value)
	}
}
