package tier

import (
	"strings"
	"testing"
)

func TestMarks(t *testing.T) {
	marks := []struct {
		name string
		mark func(testing.TB)
	}{{"gate", Gate}, {"full", Full}, {"kine", func(t testing.TB) { Scheduled(t, "kine") }}}
	for selected, want := range map[string]string{"quick": "", "gate": "gate", "full": "gate full", "helm": "gate full", "kine": "gate full kine"} {
		t.Setenv(variable, selected)
		var ran []string
		for _, m := range marks {
			t.Run(selected+"/"+m.name, func(t *testing.T) {
				m.mark(t)
				ran = append(ran, m.name)
			})
		}
		if got := strings.Join(ran, " "); got != want {
			t.Errorf("%s runs %q, want %q", selected, got, want)
		}
	}
}

func TestUnknownTier(t *testing.T) {
	t.Setenv(variable, "ful")
	if !Runs("full") {
		t.Error("a typo skips tests")
	}
}
