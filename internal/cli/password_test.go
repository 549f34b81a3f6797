package cli

import (
	"strings"
	"testing"
)

// TestPasswordWarning: the advice names the password file of the URL's database.
func TestPasswordWarning(t *testing.T) {
	for url, want := range map[string]string{"postgresql://u:p@h/d": "password_file", "mariadb://u:p@h/d": "password-file"} {
		if got := PasswordWarning(url); !strings.Contains(got, want) {
			t.Errorf("%s: %s", url, got)
		}
	}
}
