package helm

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// The fields of Kubernetes' objects that the tests read.
type (
	metadata struct {
		Name, UID, DeletionTimestamp string
		Labels                       map[string]string
	}
	reference struct{ Name, Key, FieldPath string }
	probe     struct{ HTTPGet struct{ Path, Port string } }
	container struct {
		Image string
		Args  []string
		Env   []struct {
			Name, Value string
			ValueFrom   struct{ FieldRef, ConfigMapKeyRef *reference }
		}
		EnvFrom []struct{ SecretRef reference }
		Ports   []struct {
			Name          string
			ContainerPort int
		}
		VolumeMounts []struct {
			Name, MountPath string
			ReadOnly        bool
		}
		ReadinessProbe, LivenessProbe probe
	}
	volume struct {
		Name   string
		Secret *struct {
			SecretName  string
			DefaultMode os.FileMode
		}
		PersistentVolumeClaim *struct{ ClaimName string }
	}
	podObject struct {
		Metadata metadata
		Spec     struct {
			NodeName, Hostname, Subdomain string
			SecurityContext               struct{ RunAsUser, FsGroup int }
			Containers                    []container
			Volumes                       []volume
		}
	}
	service struct {
		Metadata metadata
		Spec     struct {
			ClusterIP                string
			Selector                 map[string]string
			PublishNotReadyAddresses bool
		}
	}
)

// kubelet stands in for the scheduler, the kubelet and DNS. It runs each pod as a process with its
// own network, host name and read-only root, as the pod's user. A new pod gets a new address.
type kubelet struct {
	*cluster
	images map[string]string // the program of each image

	mu       sync.Mutex
	pods     map[string]*pod // mu; by UID
	services []service       // mu
	started  int             // mu; processes
	hosts    string          // mu; as last written
}

// pod is a pod on the node. kubelet.mu guards its fields.
type pod struct {
	podObject
	ip, dir  string
	process  *exec.Cmd // nil while it does not run
	starts   int
	ready    bool
	stopping bool
}

// hostAddress is the address of the test in the pods' network.
const hostAddress = "10.77.0.1"

func (k *kubelet) sync(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		var pods struct{ Items []podObject }
		var services struct{ Items []service }
		if k.call("GET", "pods", nil, &pods) != nil || k.call("GET", "services", nil, &services) != nil {
			continue
		}
		k.mu.Lock()
		k.services = services.Items
		for _, object := range pods.Items {
			if p := k.pods[object.Metadata.UID]; p != nil {
				p.Metadata.DeletionTimestamp = object.Metadata.DeletionTimestamp
				continue
			}
			n := len(k.pods) + 2
			p := &pod{podObject: object, ip: fmt.Sprint("10.77.0.", n), dir: filepath.Join(k.dir, fmt.Sprint("pod", n))}
			k.pods[object.Metadata.UID] = p
			running.Go(func() { k.keep(ctx, p) })
		}
		k.writeHosts()
		k.mu.Unlock()
	}
}

// selects reports whether p is an endpoint of s.
func (s service) selects(p *pod) bool {
	for name, value := range s.Spec.Selector {
		if p.Metadata.Labels[name] != value {
			return false
		}
	}
	return len(s.Spec.Selector) > 0 && p.starts > 0 && !p.stopping && (p.ready || s.Spec.PublishNotReadyAddresses)
}

// writeHosts publishes the names of headless Services in the file that all pods mount.
func (k *kubelet) writeHosts() {
	hosts := "127.0.0.1 localhost\n" + hostAddress + " db.example.com\n"
	for n := 2; n < len(k.pods)+2; n++ {
		for _, p := range k.pods {
			for _, s := range k.services {
				if p.ip != fmt.Sprint("10.77.0.", n) || s.Spec.ClusterIP != "None" || !s.selects(p) {
					continue
				}
				name := s.Metadata.Name + ".default.svc"
				if hosts += p.ip + " " + name + "\n"; p.Spec.Subdomain == s.Metadata.Name {
					hosts += p.ip + " " + p.Spec.Hostname + "." + name + "\n"
				}
			}
		}
	}
	if hosts != k.hosts {
		k.hosts = hosts
		// The file keeps its size, so that no reader finds it empty.
		f, err := os.OpenFile(filepath.Join(k.dir, "hosts"), os.O_WRONLY|os.O_CREATE, 0o644)
		if err == nil {
			_, err = fmt.Fprintf(f, "%-8191s\n", hosts)
			err = cmp.Or(err, f.Close())
		}
		if err != nil {
			k.t.Error(err)
		}
	}
}

// keep runs a pod until it is deleted, restarts it if it exits, and reports its readiness.
func (k *kubelet) keep(ctx context.Context, p *pod) {
	path, exited := "pods/"+p.Metadata.Name, make(chan struct{}, 1)
	for tick, reported := time.Tick(200*time.Millisecond), false; ; <-tick {
		k.mu.Lock()
		p.stopping = p.stopping || p.Metadata.DeletionTimestamp != "" || ctx.Err() != nil
		process, stopping := p.process, p.stopping
		k.mu.Unlock()
		if stopping {
			if process != nil {
				signal := syscall.SIGTERM
				if ctx.Err() != nil {
					signal = syscall.SIGKILL
				}
				_ = process.Process.Signal(signal)
				<-exited
			}
			_ = k.call("DELETE", path, map[string]any{"gracePeriodSeconds": 0, "preconditions": map[string]string{"uid": p.Metadata.UID}}, nil)
			return
		}
		if process == nil {
			if err := k.start(p, exited); err != nil {
				k.t.Logf("%s is pending: %v", p.Metadata.Name, err)
				var now podObject
				gone := k.call("GET", path, nil, &now) == errNotFound || now.Metadata.UID != "" && now.Metadata.UID != p.Metadata.UID //nolint:errorlint // never wrapped
				k.mu.Lock()
				p.stopping = gone
				k.mu.Unlock()
				continue
			}
		}
		ready := p.answers(p.Spec.Containers[0].ReadinessProbe)
		select {
		case <-exited:
			k.mu.Lock()
			p.process = nil
			k.mu.Unlock()
			ready = false
			time.Sleep(2 * time.Second) // the kubelet's back-off
		default:
		}
		k.mu.Lock()
		p.ready = ready
		k.mu.Unlock()
		condition := map[string]string{"type": "Ready", "status": map[bool]string{true: "True", false: "False"}[ready]}
		status := map[string]any{"phase": "Running", "conditions": []any{condition}}
		if ready != reported && k.call("PATCH", path+"/status", map[string]any{"status": status}, nil) == nil {
			reported = ready
		}
	}
}

// answers runs a probe.
func (p *pod) answers(with probe) bool {
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name != with.HTTPGet.Port {
			continue
		}
		client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		if resp, err := client.Get(fmt.Sprintf("http://%s:%d%s", p.ip, port.ContainerPort, with.HTTPGet.Path)); err == nil {
			return resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		}
	}
	return false
}

// sandbox sets up the namespaces of a pod, and runs its arguments there.
const sandbox = `
ip link add eth0 address "$MAC" type veth peer name "$LINK" netns "$NODE"
nsenter --target "$NODE" --net ip link set "$LINK" master pods up
ip addr add "$IP/24" dev eth0; ip link set eth0 up; ip link set lo up
hostname "$NAME"
mkdir -p "$ROOT"; mount --bind "$ROOT" "$ROOT"
while read -r mode from to; do
	[ -n "$to" ] || continue
	if [ -d "$from" ]; then mkdir -p "$ROOT$to"; else mkdir -p "$ROOT${to%/*}"; touch "$ROOT$to"; fi
	mount --bind -o "$mode" "$from" "$ROOT$to"
done <<< "$MOUNTS"
mount -o remount,bind,ro "$ROOT"
exec "$@"`

var variable = regexp.MustCompile(`\$\(\w+\)`)

// start binds a pod to the node once its volumes exist, and starts its process.
func (k *kubelet) start(p *pod, exited chan<- struct{}) error {
	c := p.Spec.Containers[0]
	mounts := fmt.Sprintf("ro %s /usr/local/bin/keelson\nro %s /usr/local/bin/etcdctl\nro %[3]s/hosts /etc/hosts\nro %[3]s/resolv.conf /etc/resolv.conf\nrw /proc /proc\n",
		k.images[c.Image], k.etcdctl, k.dir)
	for _, v := range p.Spec.Volumes {
		dir, err := k.provide(p, v)
		if err != nil {
			return err
		}
		for _, m := range c.VolumeMounts {
			if m.Name == v.Name {
				mounts += fmt.Sprintln(map[bool]string{true: "ro", false: "rw"}[m.ReadOnly], dir, m.MountPath)
			}
		}
	}
	env, err := k.environment(p)
	if err == nil && p.starts == 0 {
		err = k.call("POST", "pods/"+p.Metadata.Name+"/binding", map[string]any{
			"metadata": map[string]string{"name": p.Metadata.Name, "uid": p.Metadata.UID}, "target": map[string]string{"name": "node"},
		}, nil)
	}
	if err != nil {
		return err
	}
	args := []string{"--net", "--mount", "--uts", "bash", "-euc", sandbox, "sandbox", "env", "-i"}
	for name, value := range env {
		args = append(args, name+"="+value)
	}
	args = append(args, k.chroot, p.user(), p.dir+"/root", "/usr/local/bin/keelson")
	for _, arg := range c.Args {
		args = append(args, variable.ReplaceAllStringFunc(arg, func(v string) string { return cmp.Or(env[v[2:len(v)-1]], v) }))
	}
	log, err := os.OpenFile(p.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.started++
	p.starts++
	k.writeHosts()
	cmd := exec.Command("unshare", args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), "MOUNTS="+mounts, "ROOT="+p.dir+"/root", "NAME="+p.Metadata.Name, "IP="+p.ip, fmt.Sprint("NODE=", os.Getpid()),
		fmt.Sprint("LINK=pod", k.started), "MAC=02:00:00:00:00:"+p.ip[strings.LastIndex(p.ip, ".")+1:])
	if err := cmd.Start(); err != nil {
		return err
	}
	p.process = cmd
	go func() { _ = cmd.Wait(); exited <- struct{}{} }() // the log has the reason
	return nil
}

func (p *pod) user() string {
	return fmt.Sprintf("--userspec=%d:%d", p.Spec.SecurityContext.RunAsUser, p.Spec.SecurityContext.FsGroup)
}

// provide returns the directory of a volume, which belongs to root and the pod's fsGroup.
func (k *kubelet) provide(p *pod, v volume) (string, error) {
	dir, group := filepath.Join(p.dir, v.Name), p.Spec.SecurityContext.FsGroup
	var files map[string][]byte
	switch {
	case v.PersistentVolumeClaim != nil:
		var claim struct{ Metadata metadata }
		if err := k.call("GET", "persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, nil, &claim); err != nil {
			return "", err
		}
		if claim.Metadata.DeletionTimestamp != "" {
			return "", errNotFound
		}
		dir = filepath.Join(k.dir, claim.Metadata.UID)
	case v.Secret != nil:
		var err error
		if files, err = k.secret(v.Secret.SecretName); err != nil {
			return "", err
		}
	}
	err := cmp.Or(os.MkdirAll(dir, 0o755), os.Chown(dir, 0, group), os.Chmod(dir, 0o770|os.ModeSetgid))
	for name, content := range files {
		err = cmp.Or(err, os.WriteFile(filepath.Join(dir, name), content, v.Secret.DefaultMode))
	}
	return dir, err
}

func (k *kubelet) environment(p *pod) (map[string]string, error) {
	env := map[string]string{}
	for _, from := range p.Spec.Containers[0].EnvFrom {
		values, err := k.secret(from.SecretRef.Name)
		if err != nil {
			return nil, err
		}
		for name, value := range values {
			env[name] = string(value)
		}
	}
	for _, e := range p.Spec.Containers[0].Env {
		env[e.Name] = e.Value
		if field := e.ValueFrom.FieldRef; field != nil && field.FieldPath == "metadata.name" {
			env[e.Name] = p.Metadata.Name
		} else if ref := e.ValueFrom.ConfigMapKeyRef; ref != nil {
			var config struct{ Data map[string]string }
			if err := k.call("GET", "configmaps/"+ref.Name, nil, &config); err != nil {
				return nil, err
			}
			env[e.Name] = config.Data[ref.Key]
		}
	}
	return env, nil
}

// running returns copies of the pods of a release that have a process and are not being deleted.
func (k *kubelet) running(release string) map[string]pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	pods := map[string]pod{}
	for _, p := range k.pods {
		if p.process != nil && !p.stopping && p.Metadata.Labels["app.kubernetes.io/instance"] == release {
			pods[p.Metadata.Name] = *p
		}
	}
	return pods
}

// endpoint returns the address of a pod behind a Service, or "".
func (k *kubelet) endpoint(name string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.services {
		for _, p := range k.pods {
			if s.Metadata.Name == name && s.selects(p) {
				return p.ip
			}
		}
	}
	return ""
}

// execPrefix returns the shell words that stand for kubectl exec in a pod.
func (k *kubelet) execPrefix(p pod) string {
	env, err := k.environment(&p)
	testaid.Must(k.t, err)
	return fmt.Sprintf("env -i PATH=/usr/local/bin ETCDCTL_COMMAND_TIMEOUT=3m ETCDCTL_DIAL_TIMEOUT=3m ETCDCTL_ENDPOINTS=%s %s %s /proc/%d/root",
		env["ETCDCTL_ENDPOINTS"], k.chroot, p.user(), p.process.Process.Pid)
}
