package webdata

import (
	"strings"
	"testing"
)

func TestPageAdviceNamesTheCommandOfItsFlags(t *testing.T) {
	t.Parallel()
	for next, want := range map[string]bool{"Correct --endpoints.": true, "Use a longer --timeout.": true, "Start the server.": false} {
		if got := pageAdvice(next); !strings.HasPrefix(got, next) || strings.Contains(got, "flags of keelson status") != want {
			t.Errorf("the advice %q became %q", next, got)
		}
	}
}
