package packages

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestServiceVariables: systemd passes on an s3.env that was written for a shell, and logs no secret.
func TestServiceVariables(t *testing.T) {
	tier.Scheduled(t, "packages")
	d := boot(t)
	d.installFiles(t)
	d.write(t, "/etc/keelson/s3.env", "\ufeffexport AWS_ACCESS_KEY_ID=id # ours\r\n  export AWS_SECRET_ACCESS_KEY=\"hunter2\"\r\nPGPASSWORD=a #b")
	d.shell(t, "systemctl start keelson && test $(stat -c %a /run/keelson.env) = 600")
	environ := func() string { return d.output("cat", "/proc/"+d.pid(t)+"/environ") }
	for _, want := range []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=hunter2", "PGPASSWORD=a #b"} {
		if !strings.Contains(environ(), "\x00"+want+"\x00") {
			t.Errorf("%s is missing in %q", want, environ())
		}
	}
	d.shell(t, "rm /etc/keelson/s3.env && systemctl restart keelson")
	if left := environ() + d.output("journalctl", "--no-pager"); strings.Contains(left, "hunter2") {
		t.Errorf("the secret is still in:\n%s", left)
	}
}
