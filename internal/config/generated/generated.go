// Package generated stores the settings that keelson's commands choose. They are in a file beside the
// configuration file, so that the operator can replace that file from a template.
//
// The later change wins. A generated setting records the value that the configuration file had at the
// time, and applies unless that file now has a different value. Only SizeKey never overrides that file.
package generated

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/config/yamlfile"
)

const header = "# Written by keelson's commands. Keep this file. To change a setting, give it a new value in %s.\n"

// SizeKey is the setting that says how many nodes found a cluster. The operator's own value also resizes the cluster.
const SizeKey = "cluster-size"

// Setting is a value in the syntax of its flag.
type Setting struct {
	Value    string  `yaml:"value"`              // empty unsets the key
	Replaces *string `yaml:"replaces,omitempty"` // nil if the configuration file had no value
}

// Settings are keyed by the flag's name.
type Settings map[string]Setting

// Path returns the file that belongs to configFile. It does not end in .yaml, which would name an instance of the service.
func Path(configFile string) string { return configFile + ".generated" }

// Read returns the settings that belong to configFile. There may be none.
func Read(configFile string) (Settings, error) { return read(Path(configFile)) }

func read(path string) (Settings, error) {
	text, err := yamlfile.Read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var stored Settings
	root, err := yamlfile.Parse(text)
	if err == nil && root != nil {
		err = root.Decode(&stored)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	settings := Settings{}
	maps.Copy(settings, stored)
	return settings, nil
}

// Line returns the line of a key in the file at path, or 0 if that cannot be read.
func Line(path, key string) int {
	text, _ := yamlfile.Read(path) // reading the settings reports a failure
	for pair := range pairsOf(text) {
		if pair[0].Value == key {
			return pair[0].Line
		}
	}
	return 0
}

// pairsOf returns the top-level keys of a file, each with its value. A file with mistakes has none.
func pairsOf(content []byte) iter.Seq[[]*yaml.Node] {
	root, err := yamlfile.Parse(content)
	if err != nil || root == nil || root.Kind != yaml.MappingNode {
		root = new(yaml.Node)
	}
	return slices.Chunk(root.Content, 2)
}

// InEffect returns the values that override a configuration file with this content.
func (s Settings) InEffect(config []byte) map[string]string {
	own, values := ownValues(config), map[string]string{}
	for key, setting := range s {
		now, isSet := own[key]
		unchanged := setting.Replaces != nil && *setting.Replaces == now && key != SizeKey
		if !isSet || unchanged {
			values[key] = setting.Value
		}
	}
	return values
}

// ownValues returns the top-level values of a configuration file. Reporting its mistakes is left to internal/config.
func ownValues(config []byte) map[string]string {
	values := map[string]string{}
	for pair := range pairsOf(config) {
		if pair[1].ShortTag() != "!!null" {
			values[flagName(pair[0])] = flagText(pair[1])
		}
	}
	return values
}

func flagName(key *yaml.Node) string { return strings.TrimPrefix(key.Value, "experimental-") }

func flagText(node *yaml.Node) string {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	var items []string
	for _, item := range node.Content {
		items = append(items, item.Value)
	}
	return node.Value + strings.Join(items, ",")
}

// Merge returns the content of configFile with its generated settings, and those at inherited, written into it.
func Merge(configFile, inherited string) ([]byte, error) {
	config, err := yamlfile.Read(configFile)
	if err != nil {
		return nil, err
	}
	settings, err := Read(configFile)
	if err != nil {
		return nil, err
	}
	values := settings.InEffect(config)
	more, err := settings.Inherited(inherited, config)
	maps.Copy(values, more)
	if err != nil || len(values) == 0 {
		return config, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(config, &document); err != nil {
		return nil, err
	}
	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode { // it has no settings
		document = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	var pairs []*yaml.Node
	for pair := range slices.Chunk(document.Content[0].Content, 2) {
		if _, replaced := values[flagName(pair[0])]; !replaced {
			pairs = append(pairs, pair...)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if values[key] != "" {
			pairs = append(pairs, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, &yaml.Node{Kind: yaml.ScalarNode, Value: values[key]})
		}
	}
	document.Content[0].Content = pairs
	return yaml.Marshal(&document)
}

// Set durably adds keys and values, which override the current content of configFile.
func Set(configFile string, values [][2]string) error {
	return set(Path(configFile), Path(configFile), configFile, values)
}

// set stores at path the settings of the file from, with the values added.
func set(from, path, configFile string, values [][2]string) error {
	config, err := yamlfile.Read(configFile)
	if err != nil {
		return err
	}
	settings, err := read(from)
	if err != nil {
		return err
	}
	own := ownValues(config)
	for _, pair := range values {
		setting := Setting{Value: pair[1]}
		if now, isSet := own[pair[0]]; isSet {
			setting.Replaces = &now
		}
		settings[pair[0]] = setting
	}
	return settings.save(path, configFile)
}

// Remove durably forgets keys, so that configFile alone decides about them.
func Remove(configFile string, keys ...string) error {
	settings, err := Read(configFile)
	if err != nil {
		return err
	}
	before := len(settings)
	for _, key := range keys {
		delete(settings, key)
	}
	if len(settings) == before {
		return nil
	}
	return settings.save(Path(configFile), configFile)
}

func (s Settings) save(path, configFile string) error {
	if len(s) == 0 {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return durable.Sync(filepath.Dir(path))
	}
	text, err := yaml.Marshal(s)
	if err != nil {
		return err
	}
	return replace(path, append(fmt.Appendf(nil, header, filepath.Base(configFile)), text...))
}

func replace(path string, text []byte) error {
	next := path + ".new"
	if err := durable.Write(next, text); err != nil {
		return err
	}
	if err := os.Chmod(next, 0o644); err != nil { // for the service's user; secrets have their own files
		return err
	}
	if err := durable.Sync(next); err != nil {
		return err
	}
	if err := os.Rename(next, path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}
