package lineage

import (
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"hash"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/system"
)

// Writer is a machine together with a data location.
//
// No single fact identifies a machine: clones of an image can share the host name and the machine ID,
// and containers have no network adapter. So all facts that are known must match. A pod has only a host
// name, which changes, so it is identified by the name of its server and its namespace.
type Writer struct {
	Host      string   `json:"host"`
	Machine   string   `json:"machine,omitempty"`   // a keyed hash of the machine ID
	Adapters  []string `json:"adapters,omitempty"`  // the same for the permanent MAC addresses
	Server    string   `json:"server,omitempty"`    // its name; empty on a database, whose instances come and go
	Namespace string   `json:"namespace,omitempty"` // of a Kubernetes pod
	Place     string   `json:"place"`               // a directory, or a database's URL without secrets
	Mount     string   `json:"mount,omitempty"`     // the mount point of a directory, unless that is the root
}

// Here returns the writer for a place on the machine h. A machineName replaces all facts about the machine.
func Here(h system.Host, machineName, server, place string) Writer {
	machineName = strings.TrimSpace(machineName)
	w := Writer{Host: machineName, Machine: keyedHash(machineName, "name")}
	if machineName == "" {
		w = readMachine(h.Name(), h.Files()).writer()
	}
	w.Place = place
	if w.IsDirectory() {
		w.Server, w.Mount = server, MountOf(place)
	} else {
		w.Place = databaseOf(place)
	}
	return w
}

var (
	urlUser        = regexp.MustCompile(`://[^/]*@`)
	placeParameter = regexp.MustCompile(`^(host|hostaddr|port|socket|service|dbname|schema)=`)
)

// databaseOf removes from a URL all that does not select the data, so a new user or TLS setting is no move.
func databaseOf(url string) string {
	address, query, _ := strings.Cut(url, "?")
	address = urlUser.ReplaceAllString(strings.Replace(address, "postgresql://", "postgres://", 1), "://")
	parameters := slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return !placeParameter.MatchString(p) })
	slices.Sort(parameters)
	return strings.TrimSuffix(address+"?"+strings.Join(parameters, "&"), "?")
}

// keyedHash hides the machine ID, as machine-id(5) asks.
func keyedHash(key, subject string) string {
	var mac hash.Hash
	fips140.WithoutEnforcement(func() { mac = hmac.New(sha256.New, []byte(key)) }) // or a short machine name panics
	mac.Write([]byte("keelson " + subject))
	return fmt.Sprintf("%.8x", mac.Sum(nil))
}

// IsDirectory reports whether the data is on the machine.
func (w Writer) IsDirectory() bool { return filepath.IsAbs(w.Place) }

// IsPod reports whether nothing identifies the machine.
func (w Writer) IsPod() bool { return w.Machine == "" && len(w.Adapters) == 0 }

// SameMachine reports whether both writers are known, and on one machine.
func (w Writer) SameMachine(o Writer) bool {
	switch {
	case w.Place == "" || o.Place == "" || w.IsPod() != o.IsPod():
		return false
	case w.Namespace != "" && o.Namespace != "" && w.Namespace != o.Namespace:
		return false
	case w.IsPod():
		return w.sameServer(o)
	case w.Host != o.Host || w.Machine != o.Machine:
		return false
	case w.hasOnlyImageID() && o.hasOnlyImageID():
		return w.sameServer(o)
	}
	shared := func(adapter string) bool { return slices.Contains(o.Adapters, adapter) }
	return len(w.Adapters) == 0 || len(o.Adapters) == 0 || slices.ContainsFunc(w.Adapters, shared)
}

func (w Writer) sameServer(o Writer) bool {
	return w.Server == o.Server || w.IsDirectory() != o.IsDirectory()
}

// hasOnlyImageID reports whether w is a container whose image has a machine ID.
func (w Writer) hasOnlyImageID() bool { return len(w.Adapters) == 0 && w.Machine == imageID() }

var imageID = sync.OnceValue(func() string { return keyedHash(idOfImage, "machine") })

// sameHardware is SameMachine for a host that may have been renamed. It never decides what is restored or deleted.
func (w Writer) sameHardware(o Writer) bool {
	if min(len(w.Adapters), len(o.Adapters)) > 0 {
		w.Host = o.Host
	}
	return w.SameMachine(o)
}

// Hardware returns the facts about the machine h. Its machine ID counts even on an overlay.
func Hardware(h system.Host) Writer {
	m := readMachine(h.Name(), h.Files())
	if m.FileSystem == "overlay" {
		m.FileSystem = ""
	}
	return m.writer()
}

// IsAnonymous reports whether another site's container with default settings would be the same writer.
func (w Writer) IsAnonymous() bool {
	isContainer := w.IsPod() || w.hasOnlyImageID()
	return isContainer && w.Server == "default"
}

// Is reports whether both writers have the same machine and location.
func (w Writer) Is(o Writer) bool { return w.Place == o.Place && w.SameMachine(o) }

// describes reports whether a record of w needs no update for o.
func (w Writer) describes(o Writer) bool {
	return w.Is(o) && w.Mount == o.Mount && w.Namespace == o.Namespace
}

func (w Writer) String() string { return printable.Line(w.Place + " on " + w.Host) }

// identity tells machines with one host name apart.
func (w Writer) identity() string {
	if w.IsPod() {
		return "no machine ID"
	}
	return "machine " + halfName(fmt.Sprint(w.Machine, w.Adapters))
}

func (w Writer) hash() string { return halfName(fmt.Sprint(w.String(), w.identity(), w.Server)) }

// MountOf returns the mount point of dir, or "" if that is the root.
func MountOf(dir string) string {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if IsMount(dir) {
			return dir
		}
	}
	return ""
}

// IsMount compares devices, and so ignores a bind mount within one file system. The mount table would
// not do: systemd binds a service's data directory onto itself, even while its volume is missing.
func IsMount(dir string) bool {
	var own, parent syscall.Stat_t
	return syscall.Stat(dir, &own) == nil && syscall.Stat(filepath.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}
