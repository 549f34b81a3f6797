package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstallations: keelson takes what installers, images and compose files start etcd
// with. Each directory has a command line (args), variables (env) or a file.
func TestInstallations(t *testing.T) {
	dirs, err := filepath.Glob("testdata/installations/*")
	if err != nil || len(dirs) == 0 {
		t.Fatal(err, "there are none")
	}
	dir := t.TempDir()
	values := map[string]string{
		"NAME": "m1", "IP": "127.0.0.2", "CLIENT": "2379", "PEER": "2380", "METRICS": "2381", "HTTP": "2383", "DIR": dir, "DATA": dir + "/data", "PKI": dir,
		"INITIAL_CLUSTER": "m1=https://127.0.0.2:2380", "INITIAL_CLUSTER_HTTP": "m1=http://127.0.0.2:2380",
	}
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		return os.Expand(string(text), func(name string) string { return values[name] })
	}
	for _, installation := range dirs {
		t.Run(filepath.Base(installation), func(t *testing.T) {
			if file := read(installation + "/config.yaml"); file != "" {
				values["CONFIG"] = writeFile(t, file)
			}
			lines := func(name string) []string {
				return strings.FieldsFunc(read(installation+"/"+name), func(r rune) bool { return r == '\n' })
			}
			c, err := parse(lines("args"), lines("env"))
			if filepath.Base(installation) == "etcd-conf-sample" { // it names neither its data nor its cluster
				if err == nil || strings.Count(err.Error(), "is empty: give it a value") != 3 {
					t.Fatalf("the sample: %v", err)
				}
				values["CONFIG"] = writeFile(t, strings.NewReplacer("\ndata-dir:\n", "\n", "\ninitial-cluster:\n", "\n", "\ndiscovery-srv:", "").
					Replace(read(installation+"/config.yaml")))
				c, err = parse(lines("args"), nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, warning := range c.Warnings {
				if strings.Contains(warning, " is empty") {
					t.Error(warning)
				}
				t.Log(warning)
			}
		})
	}
}
