package docspage

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/keelson-io/keelson/test/harness"
)

// Host is a machine on which the package was just installed. It runs this machine's systemd in
// namespaces, so keelson runs as its own user, in the unit's sandbox. Its methods are for the goroutine of its test.
type Host struct {
	*Site
	Name string

	address string
	dir     string
	boot    *exec.Cmd // nil while it is off
	init    string    // the PID of its systemd
	link    string
	cgroup  string
}

// scp copies to the other hosts, which run no SSH server.
const scp = `#!/bin/bash
to=${!#}
cp "${@:1:$#-1}" "/hosts/${to/:/\/root}"
`

// Host boots a new host. A name or an address can be used again once its host is off.
func (s *Site) Host(name, address string) *Host {
	s.t.Helper()
	dir, err := os.MkdirTemp(s.dir, name+"-")
	check(s.t, err)
	h := &Host{Site: s, Name: name, address: address, dir: dir}
	for _, alias := range []string{name, address} {
		_ = os.Remove(filepath.Join(s.dir, alias))
		check(s.t, os.Symlink(filepath.Base(dir), filepath.Join(s.dir, alias)))
	}
	s.t.Cleanup(func() {
		if s.t.Failed() && h.boot != nil {
			log, _ := h.Try("journalctl --no-pager --output=cat --lines=25 | cut -c -400")
			s.t.Logf("end of the log of %s:\n%s", name, log)
		}
		h.PowerOff()
	})
	h.PowerOn()
	h.install()
	if s.AllOptions {
		h.serveTLS()
	}
	return h
}

// install does what the package does. test/packages checks the package itself.
func (h *Host) install() {
	for to, from := range map[string]string{
		"/etc/keelson/keelson.yaml":                        "keelson.yaml",
		"/usr/lib/systemd/system/keelson.service":          "systemd/keelson.service",
		"/usr/lib/systemd/system/keelson-ready@.target":    "systemd/keelson-ready@.target",
		"/usr/share/doc/keelson/monitoring/alerts.yaml":    "monitoring/alerts.yaml",
		"/usr/share/doc/keelson/monitoring/dashboard.json": "monitoring/dashboard.json",
	} {
		h.Write(to, Read(h.t, "packaging/"+from))
	}
	ca, err := os.ReadFile(h.CA.CA)
	check(h.t, err)
	h.Write("/etc/ssl/certs/ca-certificates.crt", string(ca))
	h.Write("/usr/local/bin/scp", scp)
	h.Run(Read(h.t, "packaging/scripts/preinstall.sh") + `
		chmod +x /usr/local/bin/scp
		echo '` + gateway + ` s3.example.com hc-ping.com' >>/etc/hosts
		echo '` + databaseAddress + ` db.example.com' >>/etc/hosts
		systemctl daemon-reload`)
}

// Path returns where the test finds a file of the running host.
func (h *Host) Path(path string) string { return "/proc/" + h.init + "/root" + path }

// Write creates a file that all users can read.
func (h *Host) Write(path, text string) {
	h.t.Helper()
	check(h.t, os.MkdirAll(filepath.Dir(h.Path(path)), 0o755))
	check(h.t, harness.WriteProgram(h.Path(path), []byte(text), 0o644))
}

// PowerOn boots a host that is off.
func (h *Host) PowerOn() {
	h.t.Helper()
	root, err := harness.Root()
	check(h.t, err)
	args := []string{
		"--fork", "--kill-child", "--pid", "--mount", "--uts", "--net", "--ipc", "--cgroup",
		filepath.Join(root, "test/internal/docspage/host.sh"), h.dir, h.Name, "keelson=" + harness.KeelsonBinary(h.t),
	}
	for _, name := range []string{"etcdctl", "kube-apiserver", "kubeadm", "kubectl"} {
		args = append(args, name+"="+harness.Tool(h.t, name))
	}
	h.cgroup, err = os.MkdirTemp(h.ownCgroup(), "keelson-host-") // each systemd needs a tree of its own
	check(h.t, err)
	cgroup, err := os.Open(h.cgroup)
	check(h.t, err)
	defer func() { _ = cgroup.Close() }()
	h.boot = exec.Command("unshare", args...)
	h.boot.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd()), Pdeathsig: syscall.SIGKILL}
	h.boot.Stderr = h.t.Output() // at a power cut, unshare also complains that it cannot pass on SIGKILL
	h.inside(h.boot.Start)
	harness.Eventually(h.t, "systemd starts on "+h.Name, func() bool {
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", h.boot.Process.Pid))
		check(h.t, err)
		h.init = strings.TrimSpace(string(children))
		name, _ := os.ReadFile("/proc/" + h.init + "/comm")
		_, err = os.Stat(h.Path("/run/systemd/private"))
		return string(name) == "systemd\n" && err == nil
	})
	h.boots++
	h.link = fmt.Sprint("veth", h.boots)
	mac := append(net.HardwareAddr{2, 0}, net.ParseIP(h.address).To4()...)
	h.ip("link", "add", "name", h.link, "up", "master", "br0", "type", "veth",
		"peer", "name", "eth0", "address", mac.String(), "netns", h.init)
	h.Run("ip address add " + h.address + "/16 dev eth0; ip link set eth0 up; ip route add default via " + gateway)
}

var (
	cgroupMount = regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `)
	cgroupPath  = regexp.MustCompile(`(?m)^0::(.*)$`)
)

func (h *Host) ownCgroup() string {
	mounts, err := os.ReadFile("/proc/mounts")
	check(h.t, err)
	own, err := os.ReadFile("/proc/self/cgroup")
	check(h.t, err)
	mount, path := cgroupMount.FindSubmatch(mounts), cgroupPath.FindSubmatch(own)
	if mount == nil || path == nil {
		h.t.Fatal("systemd needs cgroup v2, which is not mounted")
	}
	return filepath.Join(string(mount[1]), string(path[1]))
}

// PowerOff cuts the network first, so that no connection is closed. The host's files remain.
func (h *Host) PowerOff() {
	h.t.Helper()
	if h.boot == nil {
		return
	}
	boot := h.boot
	h.boot = nil
	if h.link != "" {
		h.ip("link", "delete", h.link)
	}
	// systemd exits after all other processes of its namespace, and unshare after systemd.
	if pid, err := strconv.Atoi(h.init); err == nil {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	} else { // a failed test has given up on the boot
		_ = boot.Process.Kill()
	}
	_ = boot.Wait()
	var groups []string
	check(h.t, filepath.WalkDir(h.cgroup, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			groups = append(groups, path)
		}
		return err
	}))
	for _, group := range slices.Backward(groups) {
		check(h.t, os.Remove(group))
	}
}
