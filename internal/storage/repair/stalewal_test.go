package repair_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestStaleWAL: a cleanly stopped directory has no WAL, so copying it over a crashed one leaves
// the old WAL in place. SQLite would write that WAL's pages over the newer ones.
func TestStaleWAL(t *testing.T) {
	dir := killed(t, 10)
	moved := clone(t, dir)
	log := openLog(t, moved)
	for n := int64(11); n <= 14; n++ {
		testaid.Must(t, log.Append(t.Context(), batch(n)))
	}
	testaid.Must(t, log.Close())
	write(t, dir, db, read(t, moved, db))

	var refusal string
	for range 2 {
		s, _, err := start(t, embed.Config{DataDir: dir})
		if err == nil {
			testaid.Must(t, s.Close())
			t.Fatal("the server starts with a WAL that hides the newest writes")
		}
		refusal = err.Error()
		contains(t, refusal, "hides the newest records of the database")
	}
	succeeds(t, advised(t, refusal)...)
	serves(t, dir, 14, true)
}
