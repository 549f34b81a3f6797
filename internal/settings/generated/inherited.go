package generated

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"syscall"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// InheritKey marks a node that takes over its cluster's settings when it joins. It has no value, so earlier releases ignore it.
const InheritKey = "inherit-settings"

// Inherits reports whether the node with this configuration file has that mark.
func Inherits(configFile string) bool {
	settings, _ := Read(configFile) // reading the configuration reports it
	_, marked := settings[InheritKey]
	return marked
}

// Inherited returns the values at path that override both s and a configuration file with this content.
//
// A node that keelson join has started before its cluster stores the cluster's settings itself. They are in its
// data directory, because the service may write nowhere else. Users who may not read that directory do without them.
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
