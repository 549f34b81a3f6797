package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestTheLaterChangeWins(t *testing.T) {
	for _, c := range []struct{ name, before, value, after, environ, want string }{
		{"an empty file", "", "g", "# nothing", "", "g"},
		{"the same template", "host-whitelist: a", "g", "host-whitelist: a", "", "g"},
		{"another spelling", "host-whitelist: a,b", "g", "\ufeff{\"host-whitelist\": [a, 'b']}", "", "g"},
		{"a template without the key", "host-whitelist: a", "g", "name: n", "", "g"},
		{"a key without a value", "host-whitelist: a", "g", "host-whitelist:", "", "g"},
		{"an edit", "host-whitelist: a", "g", "host-whitelist: b", "", "b"},
		{"a new key", "", "g", "host-whitelist: b", "", "b"},
		{"a new empty value", "", "g", `host-whitelist: ""`, "", ""},
		{"unset", "host-whitelist: a", "", "host-whitelist: a", "", ""},
		{"unset, then edited", "host-whitelist: a", "", "host-whitelist: b", "", "b"},
		{"a variable", "", "g", "", "KEELSON_HOST_WHITELIST=v", "v"},
	} {
		file := writeFile(t, c.before)
		testaid.Must(t, generated.Set(file, [][2]string{{"host-whitelist", c.value}}))
		testaid.Must(t, generated.Set(file, [][2]string{{"max-txn-ops", "7"}}))
		testaid.Must(t, os.WriteFile(file, []byte(c.after), 0o600))
		got, err := parse([]string{"--config-file=" + file}, strings.Fields(c.environ))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if hosts := strings.Join(got.Server.HostWhitelist, ","); hosts != c.want || got.Server.MaxTxnOps != 7 {
			t.Errorf("%s: got %q and %d, want %q and 7", c.name, hosts, got.Server.MaxTxnOps, c.want)
		}
	}
}

func TestErrorsNameTheInheritedFile(t *testing.T) {
	dir := t.TempDir()
	file, inherited := writeFile(t, "data-dir: "+dir), filepath.Join(dir, layout.Inherited)
	testaid.Must(t, generated.Set(file, [][2]string{{generated.InheritKey, ""}}))
	for _, value := range []string{"soon", "-1h"} { // one cannot be parsed, and the other is refused afterwards
		testaid.Must(t, generated.SetIn(inherited, file, [][2]string{{"history-retention", value}}))
		_, err := parse([]string{"--config-file=" + file}, nil)
		if err == nil || !strings.Contains(err.Error(), inherited+", line 2: history-retention") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestErrorsNameTheGeneratedFile(t *testing.T) {
	for _, text := range []string{"{", "max-txn-ops: 7", "max-txn-ops: {value: many}", "unheard-of: {value: a}"} {
		file := writeFile(t, "")
		testaid.Must(t, os.WriteFile(generated.Path(file), []byte(text), 0o600))
		if _, err := parse([]string{"--config-file=" + file}, nil); err == nil || !strings.Contains(err.Error(), generated.Path(file)) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
