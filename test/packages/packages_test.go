// Package packages tests the packages that make packages builds, and the pages about
// Kubernetes, in a separate Debian.
package packages

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

const patience = time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

// TestPackages installs each kind of package, upgrades it while keelson serves, and
// removes it, with the commands of the page. No acknowledged write may be lost, and data
// is never deleted.
//
// All of this happens in a Debian. rpm knows of no other packages there, and apk.sh
// replaces apk, which Debian does not have.
func TestPackages(t *testing.T) {
	tier.Scheduled(t, "packages")
	page := docspage.Open(t, "docs/install.md")
	page.Leave(t, "test/apiserver has one", "The service", "kube-apiserver --etcd-servers=")
	systemd := page.Take(t, "The service", "systemctl enable --now keelson")
	openrc := page.Take(t, "Alpine", "rc-update add keelson") + "\n" + page.Take(t, "Alpine", "rc-service keelson start")
	old, next := buildPackages(t)
	for _, p := range []struct{ format, install, remove, enable, start string }{
		{"deb", "dpkg --install", "dpkg --purge keelson", "systemctl enable keelson keelson@b", systemd},
		{"rpm", "rpm --upgrade --nodeps --force-debian", "rpm --erase keelson", "systemctl enable keelson keelson@b", systemd},
		{"apk", "sh /root/apk.sh add", "sh /root/apk.sh del", "rc-update add keelson", openrc},
	} {
		t.Run(p.format, func(t *testing.T) {
			d := unpack(t)
			d.copy(t, old+"."+p.format, "/root/old")
			d.copy(t, next+"."+p.format, "/root/new")
			if p.format == "apk" {
				d.copy(t, absolute(t, "apk.sh"), "/root/apk.sh")
				testaid.Must(t, os.Remove(d.root+"/usr/bin/systemctl"))
			}
			d.installInImage(t, p.install+" /root/old", p.enable, p.remove)

			if p.start == systemd {
				d.boot(t)
			} else {
				d.bootOpenRC(t)
			}
			d.shell(t, p.install+" /root/old")
			if pid := d.output("pidof", "keelson"); pid != "" {
				t.Error("installing it starts it")
			}
			d.shell(t, p.start)
			d.wantVersion(t, "v9.8.1")
			c := d.client(t, "/run/keelson/keelson.sock")
			put(t, c, "greeting", "hello")

			before := d.pid(t)
			d.shell(t, "kill -KILL "+before)
			d.waitOther(t, before)
			wantValue(t, c, "greeting", "hello")

			d.run(t, "sed", "-i", "s/^#log-level: info/log-level: debug/", "/etc/keelson/keelson.yaml")
			d.shell(t, `cd /etc/keelson && echo secret > password && echo 'datastore: mysql://db?password-file=/etc/keelson/password' > db.yaml
				chgrp root . * && chmod 644 * && chmod g-s .`) // as the packages up to ff0d5a77 leave them
			before = d.pid(t)
			d.shell(t, p.install+" /root/new")
			d.waitOther(t, before)
			d.wantVersion(t, "v9.8.2")
			wantValue(t, c, "greeting", "hello")
			if file := d.read(t, "/etc/keelson/keelson.yaml"); !strings.Contains(file, "\nlog-level: debug\n") {
				t.Error("the settings were replaced")
			}
			modes := d.output("sh", "-ec", "cd /etc/keelson; cp keelson.yaml copy; stat -c '%a %G' keelson.yaml db.yaml password copy")
			if strings.Count(modes, "640 keelson") != 4 {
				t.Errorf("after the upgrade, the settings and the password have the modes\n%s", modes)
			}

			if p.format == "deb" {
				d.useService(t, page, c)
			}
			d.shell(t, p.remove)
			if pid := d.output("pidof", "keelson"); pid != "" {
				t.Error("it still runs")
			}
			if _, err := os.Stat(d.root + "/var/lib/keelson/keelson.db"); err != nil {
				t.Errorf("data was removed: %v", err)
			}
			if _, err := os.Stat(d.root + "/usr/bin/keelson"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the program is still there: %v", err)
			}
		})
	}
}

// installInImage installs the package where no services run, as while an image is built.
// It enables keelson, and removes the package again. Only the user may remain.
func (d *debian) installInImage(t *testing.T, install, enable, remove string) {
	t.Helper()
	files := func() (found []string) {
		testaid.Must(t, filepath.WalkDir(d.root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !strings.Contains(path[len(d.root):], "keelson") {
				return err
			}
			found = append(found, path[len(d.root):])
			info, err := entry.Info()
			if err != nil {
				return err
			}
			owner, mode := info.Sys().(*syscall.Stat_t), info.Mode()
			isSettings := strings.HasPrefix(path[len(d.root):], "/etc/keelson")
			allowed := []fs.FileMode{0o755, 0o644}
			if isSettings {
				allowed[1] = 0o640
			}
			hasMode := mode.Type() == fs.ModeSymlink || slices.Contains(allowed, mode.Perm())
			if owner.Uid != 0 || (owner.Gid != 0) != isSettings || !hasMode {
				t.Errorf("%s: %v of %d:%d", path, mode, owner.Uid, owner.Gid)
			}
			return nil
		}))
		return found
	}
	command(t, "/", "chroot", d.root, "sh", "-ec", install+"\n"+enable)
	if installed := files(); !slices.Contains(installed, "/usr/bin/keelson") || !slices.Contains(installed, "/etc/keelson/keelson.yaml") {
		t.Errorf("installed: %q", installed)
	}
	command(t, "/", "chroot", d.root, "sh", "-ec", remove)
	if left := files(); len(left) != 0 {
		t.Errorf("removed, it leaves %q", left)
	}
}

// useService runs the page's commands for a running service, and adds a second service.
func (d *debian) useService(t *testing.T, page *docspage.Page, c *clientv3.Client) {
	t.Helper()
	before := d.pid(t)
	d.shell(t, page.Take(t, "The service", "systemctl reload keelson"))
	if pid := d.pid(t); pid != before {
		t.Errorf("process %s took the place of %s", pid, before)
	}
	d.shell(t, page.Take(t, "The service", "install -d"))
	d.shell(t, "sed -i 's|^snapshot-dir:.*|snapshot-dir: /mnt/backup/keelson|' /etc/keelson/keelson.yaml")
	d.shell(t, page.Take(t, "The service", "systemctl restart keelson"))
	if pid := d.pid(t); pid == before {
		t.Error("the old process still runs")
	}
	retry(t, "the schedule of backups", func() error { // an error about their directory is in the log before
		if !strings.Contains(d.output("journalctl", "--no-pager", "--output=cat", "--unit=keelson"), "backups are scheduled") {
			return errors.New("it is not in the log")
		}
		return nil
	})
	wantValue(t, c, "greeting", "hello")
	if status := d.output("sh", "-c", page.Take(t, "The service", "systemctl status keelson")); !strings.Contains(status, `Status: "serving unix:///run/keelson/keelson.sock"`) {
		t.Errorf("the status: %s", status)
	}
	if objects := d.output("keelson", "ls", "-A"); !strings.Contains(objects, "no objects found at revision 2") {
		t.Errorf("keelson ls: %s", objects)
	}
	d.shell(t, "keelson snapshot save backup.db")

	d.shell(t, page.File(t, "Several on one machine"))
	b := d.client(t, "/run/keelson-b/keelson.sock")
	put(t, b, "greeting", "from b")
	wantValue(t, c, "greeting", "hello")

	if log := d.output("journalctl", "--no-pager", "--output=cat", "--unit=keelson", "--unit=keelson@b"); strings.Contains(log, `"level":"warning"`) ||
		strings.Contains(log, `"level":"error"`) || !strings.Contains(log, "ready to serve client requests") {
		t.Errorf("the log:\n%s", log)
	}
	if failed := d.output("systemctl", "--failed", "--plain", "--no-legend"); failed != "" {
		t.Errorf("failed units: %s", failed)
	}
}

// buildPackages builds the packages of two versions from the last commit. It returns
// their paths without the extension, which depends on the format.
func buildPackages(t *testing.T) (old, next string) {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	clone := filepath.Join(dir, "keelson")
	command(t, dir, "git", "clone", "--quiet", root, clone)
	build := func(version string) string {
		tag(t, clone, version)
		command(t, clone, "make", "packages")
		for _, format := range []string{".deb", ".rpm", ".apk"} {
			testaid.Must(t, os.Rename(only(t, clone+"/bin/release/*"+format), filepath.Join(dir, version+format)))
		}
		return filepath.Join(dir, version)
	}
	return build("v9.8.1"), build("v9.8.2")
}

// tag makes an empty commit with a tag, which no other one shares.
func tag(t *testing.T, clone, version string) {
	t.Helper()
	command(t, clone, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "--allow-empty", "--message="+version)
	command(t, clone, "git", "tag", version)
}

// debian is a separate Debian, which runs in namespaces after it was booted.
type debian struct {
	root string
	init string // pid of its first process
}

// boot starts a fresh Debian with systemd.
func boot(t *testing.T) *debian {
	t.Helper()
	d := unpack(t)
	d.boot(t)
	return d
}

// unpack copies a fresh Debian, which is created once and kept in the cache.
func unpack(t *testing.T) *debian {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("only root can boot a Debian in namespaces")
	}
	cache, err := harness.Cache()
	testaid.Must(t, err)
	base := filepath.Join(cache, "debian-bookworm-2") // increase the number when the list below changes
	if _, err := os.Stat(base); err != nil {
		testaid.Must(t, os.RemoveAll(base+".new"))
		command(t, "/", "debootstrap", "--variant=minbase", "--include=systemd,systemd-sysv,dbus,iproute2,rpm,openrc", "bookworm", base+".new")
		command(t, "/", "chroot", base+".new", "apt-get", "clean")
		testaid.Must(t, os.Rename(base+".new", base))
	}
	d := &debian{root: filepath.Join(harness.TempDir(t), "root")}
	command(t, "/", "cp", "--archive", base, d.root)
	return d
}

func (d *debian) boot(t *testing.T) {
	t.Helper()
	d.start(t, "container=lxc", "/lib/systemd/systemd", "--system", "--unit=multi-user.target")
	retry(t, "systemd's start", func() error {
		if state := d.output("systemctl", "is-system-running"); state != "running" {
			return errors.New(state)
		}
		return nil
	})
}

func (d *debian) bootOpenRC(t *testing.T) {
	t.Helper()
	command(t, d.root, "sh", "-c", "rm etc/runlevels/*/*") // services for clocks and the like
	d.start(t, "openrc-init")
	retry(t, "OpenRC's start", func() error {
		if level := d.output("rc-status", "--runlevel"); level != "default" {
			return errors.New(level)
		}
		return nil
	})
}

// start starts the first process, with a command for env.
func (d *debian) start(t *testing.T, init ...string) {
	t.Helper()
	namespaces := []string{"--fork", "--kill-child", "--pid", "--mount", "--uts", "--net", "--ipc", "--cgroup"}
	p := harness.StartProcess(t, filepath.Dir(d.root), "init", "unshare", append(append(namespaces, absolute(t, "boot.sh"), d.root), init...)...)
	retry(t, "the first process", func() error {
		children, err := os.ReadFile("/proc/" + strconv.Itoa(p.PID()) + "/task/" + strconv.Itoa(p.PID()) + "/children")
		d.init = strings.TrimSpace(string(children))
		if err == nil && d.init == "" {
			err = errors.New("it is not there")
		}
		return err
	})
}

// in returns a command that runs in the Debian, in the directory of its first process. A
// directory that --wd names would be this machine's.
func (d *debian) in(args ...string) *exec.Cmd {
	enter := []string{"--target", d.init, "--all", "--root", "--wd", "/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive"}
	return exec.Command("nsenter", append(enter, args...)...)
}

func (d *debian) run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := d.in(args...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s\n%s", args, err, out, d.output("journalctl", "--no-pager", "--lines=20"))
	}
}

func (d *debian) output(args ...string) string {
	out, _ := d.in(args...).CombinedOutput() // the exit code of systemctl only repeats its output
	return strings.TrimSpace(string(out))
}

func (d *debian) copy(t *testing.T, from, to string) {
	t.Helper()
	command(t, "/", "cp", from, d.root+to)
}

func absolute(t *testing.T, file string) string {
	t.Helper()
	path, err := filepath.Abs(file)
	testaid.Must(t, err)
	return path
}

func (d *debian) read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(d.root + file)
	testaid.Must(t, err)
	return string(text)
}

func (d *debian) pid(t *testing.T) string {
	t.Helper()
	pid := d.output("pidof", "keelson")
	if pid == "" {
		t.Fatal("keelson does not run")
	}
	return pid
}

// waitOther waits until a different process runs than before.
func (d *debian) waitOther(t *testing.T, before string) {
	t.Helper()
	retry(t, "keelson's new process", func() error {
		if pid := d.output("pidof", "keelson"); pid == "" || pid == before {
			return fmt.Errorf("process %q, after %s", pid, before)
		}
		return nil
	})
}

func (d *debian) wantVersion(t *testing.T, version string) {
	t.Helper()
	if text := d.output("keelson", "version"); !strings.HasPrefix(text, "keelson "+version+"\n") {
		t.Errorf("keelson version: %s, not %s", text, version)
	}
}

// client connects through the file system that the Debian's first process sees.
func (d *debian) client(t *testing.T, socket string) *clientv3.Client {
	t.Helper()
	link := filepath.Join(harness.TempDir(t), "s") // the path below /proc would be resolved by its own root
	testaid.Must(t, os.Symlink("/proc/"+d.init+"/root"+socket, link))
	return connect(t, "unix://"+link)
}

func connect(t *testing.T, endpoint string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	testaid.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func put(t *testing.T, c *clientv3.Client, key, value string) {
	t.Helper()
	retry(t, "a put", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		_, err := c.Put(ctx, key, value)
		return err
	})
}

func wantValue(t *testing.T, c *clientv3.Client, key, value string) {
	t.Helper()
	retry(t, "a get", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		got, err := c.Get(ctx, key)
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value) {
			t.Errorf("%s is %v, not %s", key, got.Kvs, value)
		}
		return err
	})
}

// retry calls f until it succeeds, and logs its last error if it never does.
func retry(t *testing.T, what string, f func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Log(err)
		}
	}()
	harness.Eventually(t, what, func() bool { err = f(); return err == nil })
}

func command(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
}
