package testaid

import (
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// seedVariable is empty in the gate, which judges a change and so always makes the same choices. Scheduled jobs set it to "new".
// A number repeats a failure.
const seedVariable = "KEELSON_SEED"

// Explores reports whether this run tries new seeds.
func Explores() bool { return os.Getenv(seedVariable) == "new" }

// Replays reports whether this run repeats one given seed.
func Replays() bool { return os.Getenv(seedVariable) != "" && !Explores() }

// Seed returns fixed, unless KEELSON_SEED asks for another seed. A failing test prints the result.
func Seed(t testing.TB, fixed uint64) uint64 {
	t.Helper()
	seed := fixed
	switch {
	case Explores():
		seed = rand.Uint64N(1e12)
	case Replays():
		var err error
		if seed, err = strconv.ParseUint(os.Getenv(seedVariable), 10, 64); err != nil {
			t.Fatalf("%s must be a number or new: %v", seedVariable, err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s=%d", seedVariable, seed)
		}
	})
	return seed
}

// NewRandom returns a source with a [Seed]. The fixed seed follows from the test's name, so that subtests differ.
func NewRandom(t testing.TB) *rand.Rand {
	t.Helper()
	return Seeded(Seed(t, uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
}

// Seeded returns the source that NewRandom returns for a seed. Use it to keep a seed that has found a fault.
func Seeded(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }
