package switchover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/pkg/durable"
)

// settingSteps returns the changes to keelson's settings without which the node would be worse off.
func (p *Plan) settingSteps() (steps []Step) {
	set := func(key, value, why string) {
		if p.ConfigFile != "" && !p.HasSetting(key) {
			text := "set " + key + ": " + value + " in " + p.ConfigFile + ": " + why
			steps = append(steps, Step{text, func(context.Context) error { return p.addSetting(key, value) }})
		}
	}
	// On SQLite, k3s and k0s sync almost nothing and elect no leaders. With an external datastore they renew leases every 2 s.
	if !p.Etcd {
		set("lazy-sync", "1m", "as now, a power cut can lose lease renewals and Events")
	}
	if p.K0s != "" && p.HasUser(k0sAPIUser) { // otherwise k0s uses root
		set("unix-socket-user", k0sAPIUser, "k0s runs the API as that user")
	}
	return steps
}

// addSetting adds a key to keelson's configuration file.
func (p *Plan) addSetting(key, value string) error {
	text, err := os.ReadFile(p.ConfigFile)
	if err != nil {
		return err
	}
	edited, err := withSetting(string(text), key, value)
	if err != nil {
		return fmt.Errorf("%s: %w", p.ConfigFile, err)
	}
	return rewrite(p.ConfigFile, edited)
}

// rewrite is write for an operator's file: it follows a link, and keeps the owner and the mode.
func rewrite(path, text string) error {
	if !exists(path) {
		return write(path, text)
	}
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	owner, next := info.Sys().(*syscall.Stat_t), path+".new"
	if err := errors.Join(write(next, text), os.Chown(next, int(owner.Uid), int(owner.Gid)), os.Chmod(next, info.Mode()), durable.Sync(next)); err != nil {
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

// withoutSetting removes a key. It reformats the file only if deleting one line is not enough.
func withoutSetting(text, key string) (string, error) {
	var want, got map[string]any
	if err := yaml.Unmarshal([]byte(text), &want); err != nil {
		return "", err
	}
	delete(want, key)
	edited := regexp.MustCompile(`(?m)^`+key+`:.*\n?`).ReplaceAllString(text, "")
	if yaml.Unmarshal([]byte(edited), &got) == nil && reflect.DeepEqual(got, want) {
		return edited, nil
	}
	root := parse(text)
	unset(root, key)
	return format(root)
}
