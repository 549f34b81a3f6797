package endpoint

import "testing"

func TestDecodeKine(t *testing.T) {
	for text, want := range map[string]string{
		"":                                      "",
		"sqlite://":                             "sqlite://",
		"sqlite:///a%20b/state.db?_journal=WAL": "sqlite:///a b/state.db?_journal=WAL",
		"sqlite:///100%/a%20b.db":               "sqlite:///100%/a%20b.db",
		"sqlite://file:a%20b%2520c.db":          "sqlite://file:a%20b%20c.db",
		"mysql://u:p%40s%2Fs@tcp(h)/d":          "mysql://u:p@s/s@tcp(h)/d",
		"mysql://u@unix(%2Fs)/d?loc=Asia%252FDili": "mysql://u@unix(/s)/d?loc=Asia%2FDili",
		"mysql://u%3Ap%40tcp%28h%29%2Fd":           "mysql://u:p@tcp(h)/d",
		"postgres://u:1%2Fp%40@h/d":                "postgres://u:1%2Fp%40@h/d",
		"postgres://u:1%252Fp@h/d?password=%2526":  "postgres://u:1%2Fp@h/d?password=%26",
	} {
		if got := DecodeKine(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
