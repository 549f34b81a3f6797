package cli

import (
	"strings"
	"testing"
)

func TestTerminalEscapesAcrossWrites(t *testing.T) {
	const text, want = "é\u202e\x1b[2J\u009b\xff😀\n", `é\u202e\u001b[2J\u009b\xff😀` + "\n"
	for size := 1; size <= len(text); size++ {
		var got strings.Builder
		w := &Terminal{out: &got}
		for at := 0; at < len(text); at += size {
			if _, err := w.Write([]byte(text[at:min(at+size, len(text))])); err != nil {
				t.Fatal(err)
			}
		}
		if got.String() != want {
			t.Errorf("in writes of %d bytes: %q", size, got.String())
		}
	}
}
