package cli

import "testing"

func TestAbbreviate(t *testing.T) {
	for name, want := range map[string]string{
		"oidc#alice": "oidc#alice",
		"https://login.example.com/realm#alice@example.com": "…#alice@example.com",
		"arn:aws:sts::1234:assumed-role/admin/alice":        "arn:aws:s…dmin/alice",
	} {
		if got := Abbreviate(name, 20); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
