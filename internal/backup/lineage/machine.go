package lineage

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// Machine is what the system says about itself.
type Machine struct {
	Host       string
	ID         string   // see machine-id(5); empty if there is none
	FileSystem string   // the type of the one that holds the ID
	Addresses  []string // the permanent MAC addresses
	Namespace  string   // of a Kubernetes pod
}

// podDomain finds the namespace in the first search domain that the kubelet gives to a pod.
var podDomain = regexp.MustCompile(`(?m)^search[ \t]+([a-z0-9-]+)\.svc\.`)

func readMachine(name string, root fs.FS) Machine {
	m := Machine{Host: name}
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name) // containers and other systems lack these files
		return strings.TrimSpace(string(text))
	}
	for _, file := range []string{"var/lib/dbus/machine-id", "etc/machine-id"} {
		if id := read(file); id != "" {
			target, _ := fs.ReadLink(root, file) // most are no link
			m.ID = id
			m.FileSystem = fileSystemOf(path.Join("/", cmp.Or(target, file)), read("proc/self/mounts"))
		}
	}
	devices, _ := fs.Glob(root, "sys/class/net/*/device") // the pattern is valid
	for _, device := range devices {
		const permanent = "0"
		adapter := path.Dir(device)
		if address := read(adapter + "/address"); strings.Trim(address, "0:") != "" && read(adapter+"/addr_assign_type") == permanent {
			m.Addresses = append(m.Addresses, address)
		}
	}
	if found := podDomain.FindStringSubmatch(read("etc/resolv.conf")); found != nil {
		m.Namespace = found[1]
	}
	return m
}

// fileSystemOf returns the type of the innermost mount that has a file.
func fileSystemOf(file, mounts string) (kind string) {
	longest := 0
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) > 2 && len(f[1]) >= longest && strings.HasPrefix(file+"/", strings.TrimSuffix(f[1], "/")+"/") {
			longest, kind = len(f[1]), f[2]
		}
	}
	return kind
}

// These take the place of a machine ID that says nothing about the machine.
const (
	idOfBoot  = "boot"  // it is in memory, so each boot makes another
	idOfImage = "image" // it is on an overlay, so all users of an image share it, or it is in memory as well
)

func (m Machine) writer() Writer {
	w, id := Writer{Host: m.Host, Namespace: m.Namespace}, m.ID
	switch m.FileSystem {
	case "tmpfs", "ramfs", "rootfs":
		id = idOfBoot
	case "overlay":
		id = idOfImage
	}
	if m.ID != "" && m.ID != "uninitialized" {
		w.Machine = keyedHash(id, "machine")
	}
	for _, address := range m.Addresses {
		w.Adapters = append(w.Adapters, keyedHash(id, address))
	}
	return w
}
