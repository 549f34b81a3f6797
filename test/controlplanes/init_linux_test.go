package controlplanes

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/test/harness"
)

const (
	nodeVariable = "KEELSON_TEST_NODE"
	manifests    = "/etc/kubernetes/manifests/"
	k3sServer    = "/var/lib/rancher/k3s/server"
	k3sDropIn    = "/etc/rancher/k3s/config.yaml.d/keelson.yaml"
	poll         = 100 * time.Millisecond
)

// systemctl tells the node's init what to run, through files. /run/stall holds a migration just before its vote.
const systemctl = `#!/bin/bash
unit=${!#}
[[ $* != "start --no-block keelson" ]] || timeout 120 sh -c 'while [ -e /run/stall ]; do sleep .1; done'
case $1 in
enable) touch /etc/enabled/$unit ;;&
disable) rm -f /etc/enabled/$unit ;;&
start | enable)
	! grep -qs ^Assert /etc/systemd/system/$unit.service.d/* || exit 1
	touch /run/wanted/$unit
	[[ $unit != keelson || $* = *--no-block* ]] || timeout 120 sh -c 'until curl -sf 127.0.0.1:2381/readyz; do sleep .1; done' ;;
stop | disable)
	rm -f /run/wanted/$unit
	timeout 120 bash -c "while compgen -G '/run/running/$unit*'; do sleep .05; done" >/dev/null ;;
is-active) test -e /run/wanted/$unit ;;
show) cat /etc/systemd/system/$unit.service ;;
esac
`

func TestMain(m *testing.M) {
	if dir := os.Getenv(nodeVariable); dir != "" && os.Getpid() == 1 {
		runInit(dir)
	}
	harness.Main(m)
}

// runInit is the first process of a node. It never returns.
func runInit(dir string) {
	must := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	must(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	for _, path := range []string{"/etc", "/var", "/run"} {
		must(syscall.Mount(dir+path, path, "", syscall.MS_BIND, ""))
	}
	must(syscall.Mount("proc", "/proc", "proc", 0, ""))
	must(syscall.Mount("shm", "/dev/shm", "tmpfs", 0, ""))
	must(syscall.Sethostname([]byte(filepath.Base(dir))))
	must(os.WriteFile("/run/booted", nil, 0o600))

	go supervise("etcd", syscall.SIGTERM, func() []string { return podCommand(manifests + "etcd.yaml") })
	go supervise("kube-apiserver", syscall.SIGTERM, func() []string { return podCommand(manifests + "kube-apiserver.yaml") })
	go supervise("k3s-etcd", syscall.SIGKILL, unit("k3s", k3sEtcd))
	go supervise("k3s-api", syscall.SIGKILL, unit("k3s", k3sAPI))
	go supervise("k3s-alarms", syscall.SIGKILL, unit("k3s", k3sAlarms))
	supervise("keelson", syscall.SIGTERM, unit("keelson", func() []string {
		command := "setpriv --reuid=keelson --regid=keelson --clear-groups keelson --config-file=/etc/keelson/keelson.yaml"
		if exists("/etc/keelson-is-broken") {
			command += " --listen-metrics-urls=http://127.0.0.1:1"
		}
		return strings.Fields(command)
	}))
}

// supervise keeps a command running for as long as it is wanted. Like the kubelet, it kills it 30 s after the signal.
func supervise(name string, stop syscall.Signal, wanted func() []string) {
	out, _ := os.OpenFile("/var/log/"+name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	for range time.Tick(poll) {
		args := wanted()
		if args == nil {
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		go func() {
			for ctx.Err() == nil && slices.Equal(wanted(), args) {
				time.Sleep(3 * poll)
			}
			cancel()
		}()
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, 30*time.Second
		if args[0] == "kube-apiserver" {
			cmd.Env = append(os.Environ(), "GOGC=400") // it starts faster
		}
		cmd.Cancel = func() error { return cmd.Process.Signal(stop) }
		_ = os.WriteFile("/run/running/"+name, nil, 0o600)
		log.Println(name, "has exited:", cmd.Run())
		_ = os.Remove("/run/running/" + name)
		if ctx.Err() == nil {
			time.Sleep(2 * time.Second) // RestartSec
		}
		cancel()
	}
}

func unit(name string, command func() []string) func() []string {
	return func() []string {
		if !exists("/run/wanted/" + name) {
			return nil
		}
		return command()
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// podCommand returns nil unless the kubelet would run the pod.
func podCommand(manifest string) []string {
	var pod struct {
		Spec struct {
			Containers []struct{ Command []string }
			Volumes    []struct {
				HostPath struct{ Path, Type string } `yaml:"hostPath"`
			}
		}
	}
	text, _ := os.ReadFile(manifest)
	if yaml.Unmarshal(text, &pod) != nil || len(pod.Spec.Containers) == 0 {
		return nil
	}
	for _, v := range pod.Spec.Volumes {
		if !strings.HasSuffix(v.HostPath.Type, "OrCreate") && !exists(v.HostPath.Path) {
			return nil
		}
	}
	// These depend on etcd's version.
	return without(without(without(pod.Spec.Containers[0].Command, "--experimental-"), "--feature-gates"), "--watch-progress")
}

func without(args []string, prefix string) []string {
	return slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, prefix) })
}

// k3sEtcd follows k3s: an existing log of etcd overrides the endpoint.
func k3sEtcd() []string {
	if exists(k3sDropIn) && !exists(k3sServer+"/db/etcd/member/wal") {
		return nil
	}
	return podCommand("/etc/k3s/etcd.yaml")
}

func k3sAPI() []string {
	args := podCommand("/etc/k3s/kube-apiserver.yaml")
	if k3sEtcd() != nil {
		return args
	}
	text, _ := os.ReadFile(k3sDropIn)
	_, endpoint, _ := strings.Cut(string(text), "datastore-endpoint: ")
	return append(without(args, "--etcd-"), "--etcd-servers="+strings.TrimSpace(endpoint))
}

// k3sAlarms clears all alarms at startup, as some releases of k3s do.
func k3sAlarms() []string {
	if k3sEtcd() == nil {
		return nil
	}
	return []string{"sh", "-c", "until " + etcdctl + " alarm disarm; do sleep 1; done; exec sleep infinity"}
}
