package lineage

import (
	"testing"
	"testing/fstest"
)

func TestLink(t *testing.T) {
	const first, second, restored, other = "1", "2", "3", "4"
	own := Record{Seq: 3, Series: restored, Lineage: restored, Replaces: second}
	c := Catalog{Records: Records{{Seq: 1, Series: first, Lineage: first}, {Seq: 2, Series: second, Lineage: first}, own}}
	for name, tt := range map[string]struct {
		earlier []string
		want    string
	}{
		"a restore":                 {[]string{other, second}, first},
		"a restore of older data":   {[]string{first}, first},
		"another cluster":           {[]string{other}, restored},
		"a reset, or no node knows": {nil, restored},
	} {
		if r, changed := c.link(own, tt.earlier); r.Lineage != tt.want || changed != (tt.want == first) {
			t.Errorf("%s: lineage %s, changed: %t", name, r.Lineage, changed)
		}
	}
}

func TestPodsOfTwoReleases(t *testing.T) {
	pod := func(name, namespace, imageID string) Writer {
		root := fstest.MapFS{"etc/machine-id": {Data: []byte(imageID)}, "proc/self/mounts": {Data: []byte("overlay / overlay\n")}}
		if namespace != "" {
			root["etc/resolv.conf"] = &fstest.MapFile{Data: []byte("nameserver 10.0.0.10\nsearch " + namespace + ".svc.k8s svc.k8s k8s\n")}
		}
		w := readMachine("host", root).writer()
		w.Server, w.Place = name, "/data"
		return w
	}
	for _, id := range []string{"", "1"} {
		own := pod("keelson-0", "a", id)
		for name, tt := range map[string]struct {
			Writer
			want bool
		}{
			"its replacement":              {pod("keelson-0", "a", id), true},
			"a record without a namespace": {pod("keelson-0", "", id), true},
			"another namespace":            {pod("keelson-0", "b", id), false},
			"another name":                 {pod("edge-0", "a", id), false},
		} {
			if own.Is(tt.Writer) != tt.want || tt.Is(own) != tt.want || own.IsAnonymous() {
				t.Errorf("%s, with the machine ID %q: want %t", name, id, tt.want)
			}
		}
		if own.hash() != pod("keelson-0", "", id).hash() {
			t.Error("the namespace changes the names of records, which older releases compute without it")
		}
	}
}
