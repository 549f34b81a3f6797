package config

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// share collects the settings that a node offers to those that join it.
func (c *Config) share(fs *pflag.FlagSet, environ []string) {
	if c.Server.Cluster.TokenFile == "" {
		return
	}
	shared := map[string]string{}
	for _, name := range clusterspec.SharedSettings {
		if !fs.Changed(name) {
			continue
		}
		value := fs.Lookup(name).Value
		shared[name] = value.String()
		if list, ok := value.(pflag.SliceValue); ok {
			shared[name] = strings.Join(list.GetSlice(), ",")
		}
	}
	for _, name := range c.Server.Waived {
		if value, isShared := shared[name]; isShared && value == "" {
			shared[name] = "none"
		}
	}
	if s3config.HasKeys(environ) {
		shared[clusterspec.HasS3Keys] = "true"
	}
	c.Server.Shared = shared
}
