package packages

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestSettingsFileAsReleased: if the package's file changes, even in a comment, dpkg stops to ask wherever the user has edited it.
func TestSettingsFileAsReleased(t *testing.T) {
	const released = "0c0e32c967f5cebace122af9fc74f2d0da9f84ca79a220494a117c9946b05232"
	text, err := os.ReadFile("../../packaging/keelson.yaml")
	testaid.Must(t, err)
	if sum := fmt.Sprintf("%x", sha256.Sum256(text)); sum != released {
		t.Errorf("packaging/keelson.yaml changed, which fails unattended upgrades. "+
			"If that is worth it, give the step in the changelog, and expect %s here", sum)
	}
}
