package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// patience limits every wait. The guest is slow if the host is busy.
const patience = 30 * time.Minute

func setting(t *testing.T, name string) string {
	t.Helper()
	if os.Getenv(name) == "" {
		t.Fatalf("%s is not set: run make test-node", name)
	}
	return os.Getenv(name)
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	testaid.Must(t, err)
	return string(text)
}

// host runs a command on the host.
func host(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
}

// stage returns a directory of the cache, and builds it if its inputs have changed.
func stage(t *testing.T, name, inputs string, build func(dir string)) string {
	t.Helper()
	all := filepath.Join(setting(t, "KEELSON_CACHE"), "node", name)
	dir := filepath.Join(all, fmt.Sprintf("%.6x", sha256.Sum256([]byte(inputs))))
	if _, err := os.Stat(dir); err != nil {
		began := time.Now()
		testaid.Must(t, os.RemoveAll(all))
		testaid.Must(t, os.MkdirAll(dir+".new", 0o755))
		build(dir + ".new")
		testaid.Must(t, os.Rename(dir+".new", dir))
		t.Logf("built the stage %s in %v", name, time.Since(began).Round(time.Second))
	}
	return dir
}

// baseDisk returns the output of disk.sh. It is built again each year, because the certificates in
// later stages expire.
func baseDisk(t *testing.T) string {
	t.Helper()
	debian := stage(t, "debian", read(t, "debian.sh"), func(dir string) { host(t, "unshare", "--mount", "./debian.sh", dir) })
	kube, etcd := setting(t, "KEELSON_NODE_BIN"), harness.Tool(t, "etcd")
	return stage(t, "disk", fmt.Sprint(read(t, "disk.sh"), debian, kube, etcd, time.Now().Year()), func(dir string) {
		host(t, "unshare", "--mount", "--net", "--pid", "--kill-child", "./disk.sh", dir, debian, kube, etcd)
	})
}

// vm is a virtual machine. The host reaches its sshd and its kube-apiserver, and it reaches nothing.
type vm struct {
	t         *testing.T
	base, dir string
	sshd, api string // addresses on the host
	qemu      *exec.Cmd
	monitor   io.Writer
}

// resume returns a copy of a running machine on which prepare has run.
func resume(t *testing.T, name, inputs string, prepare func(*vm)) *vm {
	t.Helper()
	v := &vm{t: t, base: baseDisk(t), dir: t.TempDir(), sshd: harness.FreeAddress(t), api: harness.FreeAddress(t)}
	t.Cleanup(func() {
		if t.Failed() && v.qemu != nil {
			out, _ := v.try("", "(journalctl -n 20 -u keelson; journalctl -n 20; tail -n 10 /var/log/containers/*) | cut -c-300")
			t.Log(read(t, v.dir+"/console"), out)
		}
		v.cutPower()
	})
	saved := stage(t, name, v.base+inputs, func(dir string) {
		v.newDisk("root")
		v.newDisk("data")
		v.start()
		prepare(v)
		v.disconnect()
		fmt.Fprintln(v.monitor, "stop\nsavevm prepared\nquit")
		testaid.Must(t, v.qemu.Wait())
		v.qemu = nil
		host(t, "mv", v.dir+"/root", v.dir+"/data", v.dir+"/kubeconfig", dir)
	})
	host(t, "cp", saved+"/root", saved+"/data", saved+"/kubeconfig", v.dir)
	v.start("-loadvm", "prepared")
	return v
}

func (v *vm) newDisk(name string) {
	host(v.t, "qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", filepath.Join(v.base, name+".raw"), filepath.Join(v.dir, name))
}

// start returns when the guest accepts commands. With -icount, the guest's clock follows its
// instructions, so load on the host trips no probe or election.
func (v *vm) start(more ...string) {
	v.t.Helper()
	qemu := exec.Command("setpriv", append([]string{
		"--pdeathsig=KILL", "qemu-system-x86_64", "-nodefaults", "-display", "none", "-monitor", "stdio", "-serial", "file:console",
		"-accel", "tcg,tb-size=1024", "-icount", "shift=1", "-cpu", "Westmere", "-m", "3072",
		"-kernel", v.base + "/vmlinuz", "-initrd", v.base + "/initrd",
		"-append", "root=/dev/vda rw console=ttyS0 quiet nokaslr norandmaps mitigations=off nowatchdog init_on_alloc=0 tsc=reliable cryptomgr.notests apparmor=0 audit=0",
		"-drive", "file=root,if=virtio", "-drive", "file=data,if=virtio", "-device", "virtio-rng-pci", "-device", "virtio-net-pci,netdev=n,romfile=",
		"-netdev", "user,id=n,restrict=on,hostfwd=tcp:" + v.sshd + "-:22,hostfwd=tcp:" + v.api + "-:6443",
	}, more...)...)
	qemu.Dir, qemu.Stderr = v.dir, os.Stderr
	var err error
	v.monitor, err = qemu.StdinPipe()
	testaid.Must(v.t, err)
	testaid.Must(v.t, qemu.Start())
	v.qemu = qemu
	fmt.Fprintln(v.monitor, "cont")
	v.until("true")
}

// cutPower loses the guest's page cache. That finds a missing fsync, but not a torn write.
func (v *vm) cutPower() {
	if v.qemu != nil {
		_ = v.qemu.Process.Kill()
		_ = v.qemu.Wait()
		v.qemu = nil
		v.disconnect()
	}
}

func (v *vm) ssh(ctx context.Context, args ...string) *exec.Cmd {
	address, port, _ := net.SplitHostPort(v.sshd)
	cmd := exec.CommandContext(ctx, "ssh", append([]string{
		"-F", "none", "-i", v.base + "/key", "-p", port, "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oLogLevel=error",
		"-oBatchMode=yes", "-oConnectTimeout=40", "-oKexAlgorithms=curve25519-sha256",
		"-oControlMaster=auto", "-oControlPersist=yes", "-oControlPath=" + v.dir + "/ssh", "root@" + address,
	}, args...)...)
	cmd.WaitDelay = time.Minute
	return cmd
}

func (v *vm) disconnect() { _ = v.ssh(context.Background(), "-O", "exit").Run() }

// try runs a script in the guest.
func (v *vm) try(input, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := v.ssh(ctx, "set -e; "+script)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(bytes.TrimSpace(out)), err
}

func (v *vm) run(script string) string {
	v.t.Helper()
	began := time.Now()
	out, err := v.try("", script)
	v.t.Logf("%s (%v)\n%s", script, time.Since(began).Round(time.Second), out)
	testaid.Must(v.t, err)
	return out
}

func (v *vm) write(file, content string) {
	v.t.Helper()
	if out, err := v.try(content, "cat >"+file); err != nil {
		v.t.Fatalf("writing %s: %v\n%s", file, err, out)
	}
}

// until repeats a script until it succeeds.
func (v *vm) until(script string) {
	v.t.Helper()
	v.eventually(script, func() (string, error) { return v.try("", script) })
}

func (v *vm) eventually(what string, try func() (string, error)) string {
	v.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Second) {
		out, err := try()
		if err == nil {
			v.t.Logf("%s (%v)", what, time.Since(began).Round(time.Second))
			return out
		}
		if _, exited := fmt.Fprintln(v.monitor); exited != nil || time.Since(began) > patience {
			v.t.Fatalf("%s: %v\n%s", what, err, out)
		}
	}
}
