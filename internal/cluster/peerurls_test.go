package cluster

import "testing"

func TestSharePeerURL(t *testing.T) {
	former := []string{"https://[fd00::1]:2380", "https://a.example:2380", "unix:///run/a"}
	for u, want := range map[string]bool{
		"https://[FD00:0:0:0:0:0:0:1]:2380": true,
		"https://A.example:2380":            true,
		"unix:///run/a":                     true,
		"https://[fd00::1]:2381":            false,
		"https://[fd00::2]:2380":            false,
		"unix:///run/A":                     false,
	} {
		if got := sharePeerURL(former, []string{u}); got != want {
			t.Errorf("%s: %t", u, got)
		}
	}
}
