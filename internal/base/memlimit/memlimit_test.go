package memlimit

import (
	"math"
	"reflect"
	"testing"
	"testing/fstest"
)

// The mounts of a machine with both versions, of one with the second alone, and
// of a container whose own group is the top of what it sees.
const (
	hybrid = `31 22 0:28 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755
34 31 0:31 / /sys/fs/cgroup/cpu,cpuacct rw,relatime - cgroup cgroup rw,cpu,cpuacct
35 31 0:32 / /sys/fs/cgroup/memory rw,relatime shared:9 - cgroup cgroup rw,memory
41 31 0:38 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw
`
	unified = "30 22 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	docker  = "35 31 0:32 /docker/4f /sys/fs/cgroup/memory ro,relatime - cgroup cgroup rw,memory\n"
	spaces  = `30 22 0:26 / /my\040groups rw - cgroup2 cgroup2 rw` + "\n"

	machine = "MemTotal:        1048576 kB\nMemFree:          524288 kB\n"
	none    = "9223372036854771712\n" // version 1
)

func TestFind(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
		want  Limit
	}{
		{"nothing is known", nil, Limit{}},
		{"the machine", map[string]string{"proc/meminfo": machine}, Limit{1 << 30, "/proc/meminfo", true}},
		{"version 1", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": hybrid,
			"proc/self/cgroup": "5:cpu,cpuacct:/\n4:memory:/a/b\n0::/\n",
			"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": "268435456\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   none,
		}, Limit{Bytes: 256 << 20, Source: "/sys/fs/cgroup/memory/a/b/memory.limit_in_bytes"}},
		{"version 1, a group above", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": hybrid,
			"proc/self/cgroup": "4:memory:/a/b\n",
			"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": "268435456\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   "134217728\n",
		}, Limit{Bytes: 128 << 20, Source: "/sys/fs/cgroup/memory/a/memory.limit_in_bytes"}},
		{"version 1, in a container whose pod has the limit", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": docker,
			"proc/self/cgroup":                           "4:memory:/docker/4f\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": none,
			"sys/fs/cgroup/memory/memory.stat":           "cache 4096\nhierarchical_memory_limit 134217728\n",
		}, Limit{Bytes: 128 << 20, Source: "/sys/fs/cgroup/memory/memory.stat"}},
		{"a container with namespaces that sees its group as the top", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": docker,
			"proc/self/cgroup":                           "4:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "268435456\n",
		}, Limit{Bytes: 256 << 20, Source: "/sys/fs/cgroup/memory/memory.limit_in_bytes"}},
		{"version 1, no limit", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": hybrid,
			"proc/self/cgroup": "4:memory:/a\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   none,
			"sys/fs/cgroup/memory/a/memory.stat":             "hierarchical_memory_limit " + none,
			"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": "4096\n", // not ours
		}, Limit{1 << 30, "/proc/meminfo", true}},
		{"no limit, and a machine that does not say", map[string]string{
			"proc/self/mountinfo": hybrid, "proc/self/cgroup": "4:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": none,
		}, Limit{}},
		{"version 2", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": unified,
			"proc/self/cgroup": "0::/system.slice/keelson.service\n",
			"sys/fs/cgroup/system.slice/keelson.service/memory.max":     "max\n",
			"sys/fs/cgroup/system.slice/keelson.service/memory.high":    "max\n",
			"sys/fs/cgroup/system.slice/memory.max":                     "536870912\n",
			"sys/fs/cgroup/system.slice/memory.high":                    "max\n",
			"sys/fs/cgroup/system.slice/keelson.service/memory.current": "4096\n",
		}, Limit{Bytes: 512 << 20, Source: "/sys/fs/cgroup/system.slice/memory.max"}},
		{"version 2, slowed down before it is killed", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": unified,
			"proc/self/cgroup":          "0::/\n",
			"sys/fs/cgroup/memory.max":  "268435456\n",
			"sys/fs/cgroup/memory.high": "134217728\n",
		}, Limit{Bytes: 128 << 20, Source: "/sys/fs/cgroup/memory.high"}},
		{"version 2, a name with a space", map[string]string{
			"proc/self/mountinfo": spaces, "proc/self/cgroup": "0::/a\n",
			"my groups/a/memory.max": "268435456\n",
		}, Limit{Bytes: 256 << 20, Source: "/my groups/a/memory.max"}},
		{"a limit above what the machine has", map[string]string{
			"proc/meminfo": machine, "proc/self/mountinfo": unified,
			"proc/self/cgroup":         "0::/\n",
			"sys/fs/cgroup/memory.max": "4294967296\n",
		}, Limit{1 << 30, "/proc/meminfo", true}},
		{"files that say nothing", map[string]string{
			"proc/meminfo": "MemTotal: much\n", "proc/self/mountinfo": "short\n - \n" + unified,
			"proc/self/cgroup": "0:\n\n0::/../../other\n", "sys/fs/cgroup/memory.max": "\n",
		}, Limit{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := fstest.MapFS{}
			for name, text := range c.files {
				root[name] = &fstest.MapFile{Data: []byte(text)}
			}
			if got := Find(root); got != c.want {
				t.Errorf("%+v, want %+v", got, c.want)
			}
		})
	}
}

// TestDivide shows the parts in MiB.
func TestDivide(t *testing.T) {
	for _, c := range []struct {
		limit int64
		want  Parts
	}{
		{64, Parts{Collector: 20, Values: 2, Grown: 2, Queue: 1, Previous: 0, Requests: 2, Responses: 5, Response: 10, Bodies: 0, Replies: 1, Events: 1, Stream: 0, Recent: 0}},
		{128, Parts{Collector: 80, Values: 10, Grown: 10, Queue: 5, Previous: 2, Requests: 10, Responses: 20, Response: 40, Bodies: 2, Replies: 5, Events: 5, Stream: 1, Recent: 1}},
		{192, Parts{Collector: 140, Values: 17, Grown: 17, Queue: 8, Previous: 4, Requests: 17, Responses: 35, Response: 70, Bodies: 4, Replies: 8, Events: 8, Stream: 2, Recent: 2}},
		{1 << 10, Parts{Collector: 920, Values: 32, Grown: 32, Queue: 57, Previous: 28, Requests: 115, Responses: 230, Response: 460, Bodies: 28, Replies: 57, Events: 57, Stream: 4, Recent: 2}},
	} {
		got := Divide(c.limit * mib)
		sum := got.Grown + got.Queue + got.Previous + got.Requests + got.Responses + got.Bodies + got.Replies + got.Events + got.Recent
		if sum > got.Collector*4/5 {
			t.Errorf("%d MiB: the parts are %d MiB of %d", c.limit, sum/mib, got.Collector/mib)
		}
		for _, part := range parts(&got) {
			*part /= mib
		}
		if got != c.want {
			t.Errorf("%d MiB: %+v, want %+v", c.limit, got, c.want)
		}
		if around := Around(Divide(c.limit * mib).Collector); around>>20 > c.limit+1 || c.limit > 64 && around>>20 < c.limit-1 {
			t.Errorf("%d MiB: back from the collector's part it is %d", c.limit, around>>20)
		}
	}
	got, want := Divide(12<<30), full
	want.Collector, want.Response, want.Values, want.Grown = got.Collector, got.Response, values, values
	if got != want || Divide(0) != full || Divide(-1) != full {
		t.Errorf("with much memory %+v, want %+v", got, want)
	}
	if Around(math.MaxInt64) != 0 {
		t.Error("a collector without a limit has one")
	}
}

func parts(p *Parts) (all []*int64) {
	v := reflect.ValueOf(p).Elem()
	for i := range v.NumField() {
		all = append(all, v.Field(i).Addr().Interface().(*int64))
	}
	return all
}
