package config

import (
	"errors"

	"github.com/spf13/pflag"
)

const presetKubernetes = "kubernetes"

// applyPreset fills in the settings that the operator has not given. It runs after findWaived.
func (c *Config) applyPreset(fs *pflag.FlagSet) (err error) {
	if c.preset == "" {
		return nil
	}
	if c.preset != presetKubernetes {
		return Usagef("--preset=%q: the only preset is %s", c.preset, presetKubernetes)
	}
	fill := func(name, value string) {
		if !fs.Changed(name) {
			c.origins[name] = c.label("preset")
			err = errors.Join(err, fs.Set(name, value))
		}
	}
	fill("compact-early", "true")
	c.Server.HistoryByPreset = !fs.Changed("history-retention")
	fill("history-retention", "24h")
	b := &c.Server.Backup
	if b.Dir != "" || c.hasDataDirectory() {
		fill("snapshot-schedule", "@daily")
	}
	if b.Schedule != "" || b.Continuous != "" {
		fill("restore-if-empty", "true")
	} else if !fs.Changed("snapshot-schedule") {
		c.warnf("--preset takes NO snapshots of this datastore without --snapshot-dir: set that, or --snapshot-schedule=none")
	}
	return err
}

// hasDataDirectory reports whether snapshots have a default location.
func (c *Config) hasDataDirectory() bool {
	_, database, _ := c.Server.Data() // validation reports the error
	return database == ""
}
