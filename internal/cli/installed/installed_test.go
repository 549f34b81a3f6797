package installed

import (
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
)

// FuzzFind: no unit makes Find panic, and its line endings do not matter.
func FuzzFind(f *testing.F) {
	f.Add("[Service]\nUser=keelson\nEnvironmentFile=-/env\nExecStart=/usr/bin/keelson \\\n '--name=a b' $FLAGS\n", "FLAGS=\"--debug\"\n")
	f.Add("EnvironmentFile=%i\nExecStart=\n", "")
	f.Fuzz(func(t *testing.T, unit, variables string) {
		find := func(ending string) *Service {
			saved := strings.NewReplacer("\r", "", "\n", ending)
			root := fstest.MapFS{
				"etc/systemd/system/keelson.service": {Data: []byte(saved.Replace(unit))},
				"env":                                {Data: []byte(saved.Replace(variables))},
			}
			s, _ := Find(root, "")
			return s
		}
		if unix, windows := find("\n"), find("\r\n"); !reflect.DeepEqual(unix, windows) {
			t.Errorf("with LF: %+v; with CRLF: %+v", unix, windows)
		}
	})
}
