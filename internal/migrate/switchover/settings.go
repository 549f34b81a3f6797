package switchover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/pkg/durable"
)

// settingSteps returns the changes to keelson's settings without which the node would be worse off.
func (p *Plan) settingSteps() []Step {
	// On SQLite, k3s syncs almost nothing and elects no leaders. With an external datastore it renews four leases every 2 s.
	if p.Etcd || p.ConfigFile == "" || p.HasSetting("lazy-sync") {
		return nil
	}
	return []Step{{
		"set lazy-sync: 1m in " + p.ConfigFile + ": as now, a power cut can lose lease renewals and Events",
		func(context.Context) error { return p.addSetting("lazy-sync", "1m") },
	}}
}

// addSetting adds a key to keelson's configuration file, and keeps the file's owner and mode.
func (p *Plan) addSetting(key, value string) error {
	path, err := filepath.EvalSymlinks(p.ConfigFile)
	if err != nil {
		return err
	}
	text, readErr := os.ReadFile(path)
	info, err := os.Stat(path)
	if err = errors.Join(readErr, err); err != nil {
		return err
	}
	edited, err := withSetting(string(text), key, value)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	owner, next := info.Sys().(*syscall.Stat_t), path+".new"
	if err := errors.Join(write(next, edited), os.Chown(next, int(owner.Uid), int(owner.Gid)), os.Chmod(next, info.Mode()), durable.Sync(next)); err != nil {
		return err
	}
	return rename(next, path)
}

// withSetting returns a configuration with key set. It replaces a commented example, or else appends a
// line. Only a file that allows neither, such as JSON, is reformatted.
func withSetting(text, key, value string) (string, error) {
	line := key + ": " + value
	example := regexp.MustCompile(`(?m)^#`+key+`:[^\r\n]*`).ReplaceAllLiteralString(text, line)
	for _, edited := range []string{text, example, strings.TrimRight(text, "\n") + "\n" + line + "\n"} {
		var settings map[string]any // unlike a node, it refuses duplicate keys
		if yaml.Unmarshal([]byte(edited), &settings) == nil && fmt.Sprint(settings[key]) == value {
			return edited, nil
		}
	}
	root := parse(text)
	ensure(root, key, value)
	return format(root)
}
