package generated

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/config/yamlfile"
)

// InheritKey marks a node that takes over its cluster's settings when it joins. It has no value, so earlier releases ignore it.
const InheritKey = "inherit-settings"

// Inherits reports whether the node with this configuration file has that mark.
func Inherits(configFile string) bool {
	settings, _ := Read(configFile) // reading the configuration reports it
	_, marked := settings[InheritKey]
	return marked
}

// A node that keelson join has started before its cluster stores the cluster's settings itself. They are in its data
// directory, which the service can always write, and where earlier releases read them. They also say where the backups
// are, so a copy beside the configuration file outlasts the data disk. original is the file in the data directory.

// CopyDir returns the directory of that copy. It is the only part of the configuration that the service may write.
func CopyDir(configFile string) string { return configFile + ".inherited" }

func copyPath(configFile string) string { return filepath.Join(CopyDir(configFile), "settings") }

// InheritedPath returns the file to read the inherited settings from: the copy, if only that is there.
func InheritedPath(configFile, original string) string {
	if _, err := os.Stat(original); err == nil {
		return original
	}
	if _, err := os.Stat(copyPath(configFile)); err == nil {
		return copyPath(configFile)
	}
	return original
}

// SetIn is Set for the inherited settings.
func SetIn(original, configFile string, values [][2]string) error {
	return set(InheritedPath(configFile, original), original, configFile, values)
}

// CopyInherited durably updates the copy.
func CopyInherited(configFile, original string) error {
	text, err := yamlfile.Read(original)
	copied, _ := yamlfile.Read(copyPath(configFile)) // it may not exist
	if err != nil || bytes.Equal(text, copied) {
		return nil //nolint:nilerr // there is nothing to copy, or reading the configuration reports it
	}
	if err := MakeCopyDir(configFile); err != nil {
		return err
	}
	return replace(copyPath(configFile), text)
}

// MakeCopyDir durably creates CopyDir.
func MakeCopyDir(configFile string) error {
	err := os.Mkdir(CopyDir(configFile), 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := os.Chmod(CopyDir(configFile), 0o755); err != nil { // readable like the generated settings, whatever the umask
		return err
	}
	return durable.Sync(filepath.Dir(configFile))
}

// Inherited returns the values at path that override both s and a configuration file with this content.
// Users who may not read that file do without them.
func (s Settings) Inherited(path string, config []byte) (map[string]string, error) {
	if _, marked := s[InheritKey]; !marked {
		return nil, nil
	}
	stored, err := read(path)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	all, values := stored.InEffect(config), map[string]string{}
	for _, key := range append(slices.Clip(clusterspec.SharedSettings), clusterspec.RestoreIfEmpty) {
		if value, ok := all[key]; ok {
			values[key] = value
		}
	}
	maps.DeleteFunc(values, func(key, _ string) bool {
		_, isGenerated := s[key]
		return isGenerated
	})
	return values, err
}
