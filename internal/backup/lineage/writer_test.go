package lineage

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSameMachine(t *testing.T) {
	read := func(host, id string, addresses ...string) Writer { // the ID may be followed by a line of the mount table
		id, mount, _ := strings.Cut(id, " ")
		root := fstest.MapFS{"etc/machine-id": {Data: []byte(id + "\n")}, "sys/class/net/veth/address": {Data: []byte(host)}}
		root["proc/self/mounts"] = &fstest.MapFile{Data: []byte("root / rootfs\nsda / ext4\n" + mount + "\nx /etc/machine tmpfs\n")}
		for i, address := range addresses {
			address, kind, _ := strings.Cut(address, " ")
			for file, text := range map[string]string{"device": "", "address": address, "addr_assign_type": cmp.Or(kind, "0\n")} {
				root[fmt.Sprintf("sys/class/net/eth%d/%s", i, file)] = &fstest.MapFile{Data: []byte(text)}
			}
		}
		w := readMachine(host, root).writer()
		w.Server, w.Place = "default", "/data"
		return w
	}
	const atBoot, inImage = " x /etc/machine-id tmpfs\nx /etc ext4", " x / overlay"
	named := Writer{Server: "shop", Place: "/data"}
	pi := read("pi", "secret", "aa:01")
	for name, c := range map[string]struct {
		a, b Writer
		want bool
	}{
		"another adapter is plugged in": {pi, read("pi", "secret", "aa:02", "aa:01"), true},
		"the driver loads late":         {pi, read("pi", "secret"), true},
		"a cloned card":                 {pi, read("pi", "secret", "aa:02"), false},
		"a reinstalled system":          {pi, read("pi", "other", "aa:01"), false},
		"a cloned container":            {read("one", "secret"), read("two", "secret"), false},
		"the next pod":                  {read("pod-1", ""), read("pod-2", ""), true},
		"a pod on the machine":          {pi, read("pi", ""), false},
		"an ID from each boot":          {read("pi", "1"+atBoot, "aa:01"), read("pi", "2"+atBoot, "aa:01"), true},
		"on other hardware":             {read("pi", "1"+atBoot, "aa:01"), read("pi", "2"+atBoot, "aa:02"), false},
		"with another name":             {read("one", "1"+atBoot), read("two", "2"+atBoot), false},
		"an overlay in memory":          {read("pi", "1"+inImage, "aa:01"), read("pi", "2"+inImage, "aa:01"), true},
		"two IDs on a disk":             {read("pi", "1"), read("pi", "2"), false},
		"a random address":              {pi, read("pi", "secret", "aa:02 1"), true},
		"a blank address":               {pi, read("pi", "secret", "00:00"), true},
		"two hosts without an ID":       {read("pi", "", "aa:01"), read("pi", "", "aa:02"), false},
		"an image that never booted":    {read("pod-1", "uninitialized"), read("pod-2", ""), true},
		"a pod with another name":       {read("pod", ""), named, false},
		"no record":                     {read("pod-1", ""), Writer{}, false},
	} {
		if c.a.Is(c.b) != c.want || c.b.Is(c.a) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
	if database := (Writer{Place: "postgres://db"}); !named.SameMachine(database) || database.SameMachine(Writer{}) || (Writer{}).SameMachine(database) {
		t.Error("a pod on a database has no name, and matches any pod that is known")
	}
	for name, c := range map[string]struct {
		Writer
		want bool
	}{
		"a host":                          {read("pi", "secret"), false},
		"a container":                     {read("pod", ""), true},
		"a container with a name":         {named, false},
		"a container with its image's ID": {read("pod", "1"+inImage), true},
		"a host with its image's ID":      {read("pi", "1"+inImage, "aa:01"), false},
	} {
		if c.IsAnonymous() != c.want {
			t.Errorf("%s: want anonymous: %t", name, c.want)
		}
	}
	if text := string(Record{Writer: pi}.encode()); strings.Contains(text, "secret") || strings.Contains(text, "aa:01") {
		t.Errorf("the record reveals the machine: %s", text)
	}
	if got := databaseOf("postgresql://u@db/k?sslmode=require&schema=a&host=/run"); got != "postgres://db/k?host=/run&schema=a" {
		t.Error(got)
	}
}
