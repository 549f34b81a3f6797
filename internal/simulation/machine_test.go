package simulation

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/root"
)

// As in the package's unit.
const (
	restartPause = 2 * time.Second
	exitRemoved  = 3
)

// machine has keelson's package, a small systemd, and the local clients of Kubernetes.
type machine struct {
	w       *world
	name    string // the host's and its Node's
	root    string
	ip      netip.Addr
	adapter *adapter

	suffix     string // of the host name, while that differs from the Node's
	volatileID bool   // each boot makes a new machine ID

	on, enabled bool
	service     *process // nil while the unit is inactive
	processes   []*process
	local       *localClient // nil without power

	// What the operator knows.
	role     role
	busy     bool       // an incident is using it
	joinArgs []string   // of a keelson join that has not succeeded yet
	replaces []*machine // which that command declares gone
	lostNode bool       // its Node has been deleted
	declared string     // how the operator has named it as gone
	secret   string     // of a machine that was declared gone: a value that was written afterwards
	beaten   time.Time  // its last heartbeat
	alarmed  time.Time  // since when its status has had a problem that only the operator can clear
	returned time.Time  // when its server first started although it was no longer wanted

	hasUsedName  bool // the operator has removed a member with its name
	forgotten    bool // the site has lost writes since it left, perhaps with the record of that
	sleptThrough bool // it has been off since before the site's last recovery
}

type role int

const (
	wanted   role = iota // it should serve
	retired              // a tool has replaced it, and has only deleted its Node
	dead                 // it has failed, and nobody has told keelson
	outlived             // it is dead, and the site has had to continue by force or from a backup
	gone                 // the operator has told keelson that it is gone for good
	stray                // a clone or a drill
)

// String tells machines with one name apart.
func (m *machine) String() string {
	if unique := filepath.Base(m.root); unique != m.name {
		return m.name + "/" + unique
	}
	return m.name
}

func (m *machine) dataDir() string    { return m.root + "/var/lib/keelson" }
func (m *machine) configFile() string { return m.root + "/etc/keelson/keelson.yaml" }
func (m *machine) peerURL() string    { return "https://" + m.ip.String() + ":2380" }
func (m *machine) logFile() string    { return m.root + ".log" }
func (m *machine) serviceArgs() string {
	return "--config-file=" + m.configFile() + " --log-outputs=" + m.logFile()
}

// newMachine installs the package on a machine, which is off.
func (w *world) newMachine(r role) *machine {
	m := &machine{w: w, name: fmt.Sprint("cp", len(w.machines)+1), ip: w.newAddress(), adapter: newAdapter(), role: r}
	m.root = filepath.Join(w.dir, m.name)
	w.machines = append(w.machines, m)
	for _, dir := range []string{"var/lib/keelson", "var/backups/keelson", "mnt", "proc/self/ns"} {
		check(os.MkdirAll(filepath.Join(m.root, dir), 0o700))
	}
	check(os.Symlink("pid:[1]", m.root+"/proc/self/ns/pid"))
	m.write("etc/machine-id", rand.Text())
	m.write("sys/class/net/eth0/device", "")
	m.write("sys/class/net/eth0/address", rand.Text())
	m.write("sys/class/net/eth0/addr_assign_type", "0")
	m.write("etc/systemd/system/keelson.service", "[Service]\nExecStart=/usr/bin/keelson "+m.serviceArgs())
	m.write("etc/keelson/token", w.token)
	rooted := strings.NewReplacer(" /var/", " "+m.root+"/var/", "unix:///", "unix://"+m.root+"/")
	m.write("etc/keelson/keelson.yaml", rooted.Replace(w.packaged))
	m.set("unix-socket-group", "") // the user and the group keelson do not exist
	m.set("heartbeat-url", "http://"+monitorAddress+"/beat")
	return m
}

func (m *machine) write(name, text string) {
	path := filepath.Join(m.root, name)
	check(os.MkdirAll(filepath.Dir(path), 0o700))
	check(os.WriteFile(path, []byte(text), 0o600))
}

// set edits keelson.yaml. An empty value deletes the line.
func (m *machine) set(key, value string) {
	text := regexp.MustCompile(`(?m)^`+key+`:.*\n`).ReplaceAllString(string(must(os.ReadFile(m.configFile()))), "")
	if value != "" {
		text += fmt.Sprintf("%s: %s\n", key, value)
	}
	m.write("etc/keelson/keelson.yaml", text)
}

// copySettings gives m the /etc/keelson of another machine.
func (m *machine) copySettings(from *machine) {
	for name, file := range takeImage(from.root + "/etc/keelson") {
		if !file.info.IsDir() {
			m.write("etc/keelson"+name, strings.ReplaceAll(string(file.data), from.root+"/", m.root+"/"))
		}
	}
}

// boot starts a machine that is off.
func (m *machine) boot() {
	m.w.note("%s boots at %s", m, m.ip)
	for _, dir := range []string{"/run", "/dev/shm"} {
		check(os.RemoveAll(m.root + dir))
		check(os.MkdirAll(m.root+dir, 0o700))
	}
	m.write("proc/sys/kernel/random/boot_id", rand.Text())
	if m.volatileID {
		m.write("etc/machine-id", rand.Text())
	}
	m.on, m.alarmed = true, time.Time{}
	m.w.net.plug(m.adapter, m.ip)
	m.local = m.w.clients.startLocal(m)
	if m.enabled {
		m.start()
	}
}

// powerOff cuts the power of several machines at the same moment.
func (w *world) powerOff(machines ...*machine) {
	w.note("%v lose power", machines)
	var all []*process
	for _, m := range machines {
		w.net.unplug(m.adapter)
		all = append(all, m.processes...)
		m.on, m.service, m.local = false, nil, nil
	}
	w.kill(all...)
}

// kill is kill -9. Goroutines cannot be killed, so the processes lose their sockets and shut down, and their files are put back.
func (w *world) kill(all ...*process) {
	synctest.Wait()
	images := map[*machine]image{}
	for _, p := range all {
		if images[p.m] == nil {
			images[p.m] = takeImage(p.m.root)
		}
	}
	for _, p := range all {
		p.kill()
		p.cancel()
	}
	for _, p := range all {
		w.await(p.exited)
	}
	for m, im := range images {
		im.writeTo(m.root)
	}
}

// wipe empties a directory of a machine that is off.
func (m *machine) wipe(dir string) {
	m.w.note("%s loses %s", m, dir)
	check(os.RemoveAll(m.root + dir))
	check(os.MkdirAll(m.root+dir, 0o700))
}

// start is systemctl start --no-block.
func (m *machine) start() {
	if m.service != nil {
		return
	}
	if m.role != wanted && m.returned.IsZero() {
		m.returned = time.Now()
	}
	p := m.spawn(func(p *process) {
		for p.keelson(strings.Fields(m.serviceArgs()), io.Discard) != exitRemoved && jobs.Sleep(p.ctx, restartPause) {
			p.pid.Store(m.w.pids.Add(1))
		}
	})
	m.service = p
	m.w.background(func() {
		m.w.await(p.exited)
		close(m.w.stopped)
		m.w.stopped = make(chan struct{})
		if m.service == p {
			m.service = nil
		}
	})
}

// stop is systemctl stop.
func (m *machine) stop() {
	if p := m.service; p != nil {
		p.cancel()
		m.w.await(p.exited)
		m.service = nil
	}
}

// process implements system.OS.
type process struct {
	*sockets
	m      *machine
	name   string // of the host
	pid    atomic.Int64
	ctx    context.Context // ends with SIGTERM
	cancel context.CancelFunc
	exited chan struct{}
}

// spawn runs main as a process, without the world's lock.
func (m *machine) spawn(main func(*process)) *process {
	p := &process{sockets: &sockets{net: m.w.net, adapter: m.adapter}, m: m, name: m.name + m.suffix, exited: make(chan struct{})}
	p.pid.Store(m.w.pids.Add(1))
	p.ctx, p.cancel = context.WithCancel(context.Background())
	m.processes = append(m.processes, p)
	go func() {
		main(p)
		p.kill()
		m.w.locked(func() { m.processes = slices.DeleteFunc(m.processes, func(o *process) bool { return o == p }) })
		close(p.exited)
	}()
	return p
}

func (p *process) keelson(args []string, out io.Writer) (code int) {
	return root.Run(cli.WithHost(p.ctx, system.On(p)), args, nil, out, out)
}

func (p *process) Hostname() string { return p.name }
func (p *process) Root() string     { return p.m.root }
func (p *process) PID() int         { return int(p.pid.Load()) }
func (p *process) IsAdmin() bool    { return true }

func (p *process) Runs(pid int) (runs bool) {
	p.m.w.locked(func() { runs = slices.ContainsFunc(p.m.processes, func(o *process) bool { return o.PID() == pid }) })
	return runs
}

// Exec knows the programs that keelson join runs.
func (p *process) Exec(ctx context.Context, args ...string) (_ string, err error) {
	m := p.m
	m.w.locked(func() {
		switch line := strings.Join(args, " "); {
		case ctx.Err() != nil || !m.on:
			err = cmp.Or(ctx.Err(), context.Canceled)
		case args[0] == "chown":
		case line == "systemctl is-active keelson" && m.service == nil:
			err = errors.New("exit status 3")
		case line == "systemctl is-active keelson":
		case line == "systemctl stop keelson":
			m.stop()
		case line == "systemctl enable --now --no-block keelson":
			m.enabled = true
			m.start()
		case line == "systemctl start --no-block keelson":
			m.start()
		default:
			panic("the simulation lacks the command " + line)
		}
	})
	return "", err
}
