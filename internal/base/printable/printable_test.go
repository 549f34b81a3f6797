package printable

import "testing"

func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		"deploy/wäb …": "deploy/wäb …", "": "", "a\nb\x1b[2J": `a\nb\u001b[2J`, "\xff\uFFFD": `\xff\ufffd`, "\u202eabc\u2028": `\u202eabc\u2028`,
	} {
		if got := Line(text); got != want {
			t.Errorf("%q becomes %s, want %s", text, got, want)
		}
	}
	if got := Lines("a\r\nb\n"); got != "a\\u000d\nb\n" {
		t.Errorf("lines become %q", got)
	}
}

func TestBytes(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 5 << 40: "5.0 TiB", 5 << 50: "5120.0 TiB"} {
		if got := Bytes(n); got != want {
			t.Errorf("%d becomes %s, want %s", n, got, want)
		}
	}
}
