package testaid

import "testing"

func TestSeed(t *testing.T) {
	for _, c := range []struct {
		variable string
		want     uint64
	}{{"", 7}, {"12", 12}} {
		t.Setenv(seedVariable, c.variable)
		if got := Seed(t, 7); got != c.want {
			t.Errorf("with %q, the seed is %d, want %d", c.variable, got, c.want)
		}
	}
	t.Setenv(seedVariable, "new")
	if first, second := Seed(t, 7), Seed(t, 7); first == second {
		t.Errorf("two new seeds are both %d", first)
	}
}

func TestFixedSeedFollowsFromName(t *testing.T) {
	t.Setenv(seedVariable, "")
	own := NewRandom(t).Uint64()
	if NewRandom(t).Uint64() != own {
		t.Error("a test makes other choices when it is repeated")
	}
	t.Run("subtest", func(t *testing.T) {
		if NewRandom(t).Uint64() == own {
			t.Error("a subtest makes the choices of its parent")
		}
	})
}
