// Package memlimit finds the memory limit of this process and divides it into budgets.
//
//	cgroups, or the machine ─▶ Find ─▶ Limit ─▶ Divide ─▶ Parts
//
// Find only reads the file system that it is given, and Divide only does arithmetic.
package memlimit

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Limit is the amount of memory beyond which the kernel kills or throttles the process.
type Limit struct {
	Bytes  int64  // 0 if unknown
	Source string // the file that sets the limit
	Shared bool   // the limit is the machine's memory, which other programs also use
}

// noLimit exceeds the memory of any machine. Cgroup v1 reports "unlimited" as a huge number.
const noLimit = 1 << 60

// Find returns the smallest limit of this process's cgroups and their ancestors, or the
// machine's memory if that is smaller. root is the root of the file system.
func Find(root fs.FS) Limit {
	var least Limit
	for _, file := range limitFiles(root) {
		n, err := strconv.ParseInt(strings.TrimSpace(read(root, file)), 10, 64) // fails for "max"
		if path.Base(file) == "memory.stat" {
			n, err = field(root, file, "hierarchical_memory_limit")
		}
		if err == nil && n > 0 && n <= noLimit && (least.Bytes == 0 || n < least.Bytes) {
			least = Limit{Bytes: n, Source: "/" + file}
		}
	}
	if kib, err := field(root, "proc/meminfo", "MemTotal:"); err == nil && kib > 0 && (least.Bytes == 0 || kib<<10 <= least.Bytes) {
		return Limit{Bytes: kib << 10, Source: "/proc/meminfo", Shared: true}
	}
	return least
}

// limitFiles returns the files that may hold a limit, from the process's cgroup up to the
// mount point. If both cgroup versions are mounted, only one of them has these files.
func limitFiles(root fs.FS) (files []string) {
	mounts := read(root, "proc/self/mountinfo")
	for line := range strings.Lines(read(root, "proc/self/cgroup")) { // 4:memory:/a/b, or 0::/a/b
		part := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(part) != 3 {
			continue
		}
		v2 := part[0] == "0" && part[1] == ""
		if !v2 && !hasMemory(part[1]) {
			continue
		}
		mount, top, ok := findMount(mounts, v2)
		if !ok {
			continue
		}
		names := []string{"memory.limit_in_bytes"}
		if v2 { // above memory.high, the kernel throttles the process to a standstill
			names = []string{"memory.max", "memory.high"}
		}
		group := relative(part[2], top)
		for dir := group; ; dir = path.Dir(dir) {
			for _, name := range names {
				files = append(files, path.Join(mount, dir, name))
			}
			if dir == "." {
				break
			}
		}
		if !v2 { // a container does not mount the ancestors, but this file includes their limit
			files = append(files, path.Join(mount, group, "memory.stat"))
		}
	}
	return files
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// findMount returns the mount point of a cgroup hierarchy, without the leading slash, and
// the cgroup that is mounted there.
func findMount(mounts string, v2 bool) (mount, top string, ok bool) {
	for line := range strings.Lines(mounts) {
		// 35 31 0:32 /top /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
		left, right, _ := strings.Cut(strings.TrimSpace(line), " - ")
		if !strings.HasPrefix(right, "cgroup") { // a node has hundreds of mounts, and a server asks repeatedly
			continue
		}
		l, r := strings.Fields(left), strings.Fields(right)
		if len(l) >= 5 && len(r) >= 3 && (v2 && r[0] == "cgroup2" || !v2 && r[0] == "cgroup" && hasMemory(r[2])) {
			return strings.TrimPrefix(unescape(l[4]), "/"), unescape(l[3]), true
		}
	}
	return "", "", false
}

// relative returns the path of group below top, or "." if it is elsewhere. A container may
// have its own cgroup mounted as the top and still see the host's name for it.
func relative(group, top string) string {
	rest, ok := strings.CutPrefix(group, strings.TrimSuffix(top, "/"))
	if !ok || rest != "" && rest[0] != '/' || slices.Contains(strings.Split(rest, "/"), "..") {
		return "."
	}
	return path.Join(".", rest)
}

func hasMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// read returns the content of a file. A file that cannot be read sets no limit.
func read(root fs.FS, file string) string {
	text, _ := fs.ReadFile(root, file)
	return string(text)
}

// field returns the number that follows name on a line of file, or 0 if there is no such line.
func field(root fs.FS, file, name string) (int64, error) {
	for line := range strings.Lines(read(root, file)) {
		if f := strings.Fields(line); len(f) >= 2 && f[0] == name {
			return strconv.ParseInt(f[1], 10, 64)
		}
	}
	return 0, nil
}
