// Package node tests keelson under a real kubelet, in a Debian virtual machine under emulation.
// Each test resumes a cached snapshot of a running cluster, so it can run alone.
package node

import (
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// onKeelson returns a cluster that was set up as docs/kubernetes/kubeadm.md describes it for
// kubeadm before 1.35.
func onKeelson(t *testing.T) *vm {
	t.Helper()
	const section = "As a service of the machine"
	page := docspage.Open(t, "docs/kubernetes/kubeadm.md", section)
	config := regexp.MustCompile(`.*httpEndpoints.*\n`).ReplaceAllString(page.File(t, section), "")
	commands := page.Take(t, section, "systemctl enable") + "; " + page.Take(t, section, "kubeadm config validate") + "; " +
		page.Take(t, section, "kubeadm init") + " --ignore-preflight-errors=ExternalEtcdVersion"
	return resume(t, "keelson", config+commands+read(t, setting(t, "KEELSON_DEB")), func(v *vm) {
		v.install()
		v.initCluster(config, commands)
	})
}

// TestReboot checks that keelson stops after the pods, and that a second server, which waits for
// its majority, does not keep them from starting.
func TestReboot(t *testing.T) {
	tier.Scheduled(t, "node")
	v := onKeelson(t)
	v.write("/etc/keelson/b.yaml", `name: b
data-dir: /var/lib/keelson-b
listen-client-urls: unix:///run/keelson-b/keelson.sock
initial-cluster: b=http://127.0.0.1:3001,c=http://127.0.0.1:3002,d=http://127.0.0.1:3003
`)
	v.run("systemctl enable keelson@b")
	v.scale(2) // systemd stops only the containers that have started since its last reload
	written := v.duringWrites(0, func() {})
	boot := v.run("cat /proc/sys/kernel/random/boot_id")
	v.run("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
	v.eventually("the next boot", func() (string, error) {
		v.disconnect()
		return v.try("", "! grep "+boot+" /proc/sys/kernel/random/boot_id")
	})
	shutdown := v.run("journalctl --boot=-1 _PID=1 | grep -E 'Stopping keelson.service|Stopped cri-containerd|timed out'")
	const stopped = "Stopped cri-containerd"
	before, after, found := strings.Cut(shutdown, "Stopping keelson.service")
	if !found || !strings.Contains(before, stopped) || strings.Contains(after, stopped) || strings.Contains(shutdown, "timed out") {
		t.Error("the pods did not stop cleanly before keelson")
	}
	v.serves(written)
	if state := v.run("systemctl show --value -p SubState -p NRestarts keelson@b | sort"); state != "0\nstart" {
		t.Errorf("the second server is not waiting: %s", v.run("journalctl -n 20 -u keelson@b"))
	}
}

func TestPowerCut(t *testing.T) {
	tier.Scheduled(t, "node")
	v := onKeelson(t)
	written := v.duringWrites(0, v.cutPower)
	v.start()
	v.serves(written)
}

func TestLazyPowerCut(t *testing.T) {
	tier.Scheduled(t, "node")
	v := onKeelson(t)
	v.configure("lazy-sync", "1m")
	v.run("systemctl restart keelson; sync")
	written := v.duringWrites(0, v.cutPower)
	v.start()
	v.serves(written)
}

// TestLostDisk boots with an empty data disk. The cluster comes back from its backup unaided.
func TestLostDisk(t *testing.T) {
	tier.Scheduled(t, "node")
	v := onKeelson(t)
	v.configure("continuous-backup", "/backup")
	v.configure("restore-if-empty", "true")
	v.run(`mkdir /backup; chown keelson: /backup; printf '[Service]\nReadWritePaths=-/backup\n' | systemctl edit --stdin keelson`)
	v.run("systemctl restart keelson; sync")
	written := v.duringWrites(0, func() {})
	last, _, _ := strings.Cut(written[len(written)-1], ",")
	v.until("keelson get --from=/backup -n default configmap/" + last)
	v.cutPower()
	v.newDisk("data")
	v.start()
	v.serves(written)
	v.scale(2)
}
