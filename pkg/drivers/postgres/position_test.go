package postgres_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestLargePositions: the server infers the types of parameters, and may choose 32 bits.
func TestLargePositions(t *testing.T) {
	t.Parallel()
	suite.OpenLog(t, t.Name())
	execSQL(t, "UPDATE "+schema(t.Name())+".head SET position = $1, batch = $2", int64(1)<<32, []byte("an earlier batch"))
	log := suite.OpenLog(t, t.Name())
	start, _ := sharedtest.Load(t, log)
	other, head := suite.OpenLog(t, t.Name()), start
	sharedtest.Load(t, other)
	sharedtest.AppendPut(t, log, &head, "a")
	if tail, err := other.Tail(t.Context(), start.Position, 10); err != nil || len(tail) != 1 {
		t.Errorf("Tail: %d batches, %v, want 1", len(tail), err)
	}
	if _, err := other.Values(t.Context(), []int64{head.Seq}, nil); err != nil {
		t.Errorf("Values: %v", err)
	}
}
