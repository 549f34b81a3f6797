package packages

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestServiceStartsWithoutShare has a witness on a share. systemd fails the
// start if one of ReadWritePaths gives any error but ENOENT. A link to itself stands in for a stale mount.
func TestServiceStartsWithoutShare(t *testing.T) {
	tier.Scheduled(t, "packages")
	d := boot(t)
	d.installFiles(t)
	d.shell(t, "mkdir /mnt/witness")
	d.shell(t, "systemctl daemon-reload; systemctl start keelson")
	d.run(t, "nsenter", "--target", d.pid(t), "--mount", "--root", "test", "-w", "/mnt/witness")
	d.shell(t, "systemctl stop keelson; rmdir /mnt/witness; ln -s witness /mnt/witness; systemctl start keelson")
}
