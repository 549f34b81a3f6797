// Package version says which keelson this is.
//
// # Supporting a new version of etcd
//
//  1. Require the new modules in go.mod of the root, test, test/tools/etcd,
//     test/tools/upstream and bench, and run go mod tidy in each. test/apiserver keeps the
//     version that Kubernetes requires. Then add the new RPCs, as pkg/server describes.
//  2. Set [Etcd], and EtcdVersion in test/harness/tools.go. For a new minor version, also
//     set storageVersion in pkg/server/server.go, and newestVersion and Versions in
//     internal/snapshot/etcdfile/format.go.
//  3. Put etcd's flags into helpNames in internal/config/config_test.go, and give each new flag
//     a row in internal/config/etcd.go.
//  4. Run the suites for client behavior and snapshots. Remove each difference, or list it
//     with its reason in docs/compatibility.md.
//  5. Find the old version number in tests and pages with git grep -n -F, and update it.
package version

import (
	"fmt"
	"runtime"
	"runtime/debug"
)

// Etcd is the version of etcd whose API keelson serves; clients see it in
// Status and /version and choose features by it.
const Etcd = "3.7.5"

// Set by the linker (see the Makefile); empty in a plain "go build".
var (
	version string
	commit  string
)

const module = "github.com/keelson-io/keelson"

// Version is keelson's own version, such as "v0.1.0", or "devel".
func Version() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	if info.Main.Path == module && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	for _, dep := range info.Deps { // built into another program
		if dep.Path == module {
			return dep.Version
		}
	}
	return "devel"
}

// Commit is the source revision it was built from, or "unknown".
func Commit() string {
	if commit != "" {
		return commit
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return "unknown"
}

// Text is what "keelson version" prints.
func Text() string {
	return fmt.Sprintf("keelson %s\ncommit: %s\netcd API: %s\ngo: %s\nplatform: %s/%s\n",
		Version(), Commit(), Etcd, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// EtcdText is what "etcd --version" prints where keelson is installed as etcd: programs
// read the first line.
func EtcdText() string {
	return fmt.Sprintf("etcd Version: %s\nkeelson Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		Etcd, Version(), Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
