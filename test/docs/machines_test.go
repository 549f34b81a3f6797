package docs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// patience limits how long a test waits.
const patience = time.Minute

// machines are the machines of a section of a page, called a, b and so on. They have
// certificates and their own addresses in place of the page's 10.0.0.1, 10.0.0.2 and so
// on.
type machines struct {
	t    *testing.T
	page *docspage.Page
	ca   *docspage.Authority
	all  map[string]*machine
}

// machine is one of the machines, with a server.
type machine struct {
	*docspage.Machine
	t             *testing.T
	name, address string           // on the page
	here          []string         // the address in this test, and the one that replaces 127.0.0.1
	server        *harness.Process // the last one started
}

func newMachines(t *testing.T, page *docspage.Page, names ...string) *machines {
	t.Helper()
	ms := &machines{t: t, page: page, ca: docspage.NewAuthority(t), all: map[string]*machine{}}
	n, peers := len(names), docspage.NewAuthority(t)
	addresses := docspage.Addresses(t, 2*n)
	there := func(i int) string { return "10.0.0." + string(rune('1'+i)) }
	var table []string
	for i, address := range addresses[:n] {
		table = append(table, there(i), address)
	}
	for i, name := range names {
		m := &machine{t: t, name: name, address: there(i), here: []string{addresses[i], addresses[n+i]}}
		m.Machine = docspage.NewMachine(t, []string{"etcdctl"}, append(table, "127.0.0.1", m.here[1])...)
		m.Mkdir("/var/lib", "/run")
		link(t, ms.ca.CA, m.Path("ca.crt"))
		ms.ca.Issue(m.Path(name+".crt"), m.Path(name+".key"), true, m.here[0])
		ms.ca.Issue(m.Path("client.crt"), m.Path("client.key"), false)
		link(t, peers.CA, m.Path("peer-ca.crt"))
		peers.Issue(m.Path(name+"-peer.crt"), m.Path(name+"-peer.key"), true, m.here[0])
		ms.all[name] = m
	}
	return ms
}

// export runs commands in the shells of all machines.
func (ms *machines) export(commands []string) {
	for _, m := range ms.all {
		for _, command := range commands {
			m.Export(command)
		}
	}
}

// serve starts a service on some machines, and waits until all are ready.
func (ms *machines) serve(command string, names ...string) {
	ms.t.Helper()
	for _, name := range names {
		ms.all[name].launch(command)
	}
	for _, name := range names {
		ms.all[name].Ready(ms.all[name].server)
	}
}

// others returns the flags of a command except some.
func others(command string, but ...string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(command)[1:], func(flag string) bool {
		name, _, _ := strings.Cut(flag, "=")
		return slices.Contains(but, name)
	}), " ")
}

// of returns a command for the first machine, changed for m: with m's name, address and
// files.
func (m *machine) of(command string) string {
	return strings.NewReplacer("--name=a ", "--name="+m.name+" ", "--name=cp1 ", "--name="+m.name+" ",
		"=a-peer.", "="+m.name+"-peer.", "=a.crt", "="+m.name+".crt", "=a.key", "="+m.name+".key", "/var/lib/keelson-a ", "/var/lib/keelson-"+m.name+" ",
		"-urls=https://10.0.0.1:", "-urls=https://"+m.address+":", ",https://10.0.0.1:2379", ",https://"+m.address+":2379").Replace(command)
}

// joins returns the page's command for b, which joins the existing members. Its other
// flags are those of start.
func (m *machine) joins(add, start string) string {
	if m.name != "b" {
		add = strings.NewReplacer("--name=b ", "--name="+m.name+" ",
			",b=https://10.0.0.2:2380", ",b=https://10.0.0.2:2380,"+m.name+"=https://"+m.address+":2380").Replace(add)
	}
	return strings.Replace(add, "…", others(start, "--name", "--initial-cluster"), 1)
}

// launch starts a service without waiting until it is ready.
func (m *machine) launch(command string) {
	m.t.Helper()
	m.server = m.Launch(m.of(command))
}

// serve starts a service and waits until it is ready.
func (m *machine) serve(command string) {
	m.t.Helper()
	m.launch(command)
	m.Ready(m.server)
}

// member is one line of etcdctl member list.
type member struct{ id, name string }

// members waits until etcdctl member list has these names, with a question mark after
// those of learners, and returns the members by name. A node is ready before the others
// know its name.
func (m *machine) members(names ...string) map[string]member {
	m.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) { // nothing announces the change
		found := map[string]member{}
		var got []string
		for line := range strings.Lines(m.Run("etcdctl member list")) {
			fields := strings.Split(strings.TrimSpace(line), ", ") // id, status, name, peer URLs, client URLs, learner
			if len(fields) != 6 {
				m.t.Fatalf("etcdctl member list: %q", line)
			}
			x := member{id: fields[0], name: fields[2]}
			found[x.name] = x
			if fields[5] == "true" {
				x.name += "?"
			}
			got = append(got, x.name)
		}
		slices.Sort(got)
		if slices.Equal(got, names) {
			return found
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("the members are %q, want %q", got, names)
		}
	}
}

// has checks that the cluster has these keys.
func (m *machine) has(keys ...string) {
	m.t.Helper()
	got := strings.Fields(m.Run("etcdctl get --prefix '' --keys-only"))
	got = slices.DeleteFunc(got, func(key string) bool { return key == ".keelson/roster" }) // it has the former members
	if !slices.Equal(got, keys) {
		m.t.Errorf("the keys are %q, want %q", got, keys)
	}
}

// promote promotes a learner. This is refused until the learner has all data.
func (m *machine) promote(command, id string) {
	m.t.Helper()
	m.repeat(strings.Replace(command, "<id>", id, 1), "in sync with leader")
}

// repeat runs a command again for as long as it fails with the error that the page shows.
func (m *machine) repeat(command, refused string) {
	m.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) { // nothing announces the change
		out, err := m.Try(command)
		if err == nil {
			return
		}
		if !strings.Contains(out, refused) || time.Now().After(deadline) {
			m.t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
}
