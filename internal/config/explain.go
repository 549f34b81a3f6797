package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/pkg/embed"
)

// Embedded returns the configuration for embed.Start, which logs and reports the warnings.
func (c *Config) Embedded() embed.Config {
	server := c.Server
	server.Warnings = slices.Concat(server.Warnings, c.Warnings)
	server.SizeGenerated = c.IsGenerated(generated.SizeKey)
	return server
}

// IsGenerated reports whether a flag has its value from the generated settings.
func (c *Config) IsGenerated(flag string) bool {
	return c.ConfigFile != "" && strings.HasPrefix(c.origins[flag], generated.Path(c.ConfigFile))
}

// Judge returns all warnings about the loaded settings, as the server would log them.
func (c *Config) Judge() []string { return c.Embedded().Judge() }

// Explain turns a refusal of the settings into an ErrUsage. It adds where the values come from, and
// the warnings, which may be the reason.
func (c *Config) Explain(refusal error) error {
	lines := strings.Split(refusal.Error(), "\n")
	for _, source := range c.Sources(refusal) {
		lines = append(lines, "the value comes from "+source)
	}
	for _, warning := range c.Warnings {
		lines = append(lines, "warning: "+warning)
	}
	return usageLines(lines)
}

var flagInText = regexp.MustCompile(`--[a-z0-9-]*[a-z0-9]`)

// Sources returns the variables and lines that have set the values which an error is about. The packages that refuse
// a value know only its flag, or the path or URL in it, so that is what their messages have.
func (c *Config) Sources(err error) (sources []string) {
	if c.flags == nil {
		return nil
	}
	message := err.Error()
	named := flagInText.FindAllString(message, -1)
	isQuoted := func(item string) bool {
		return len(item) > 1 && strings.Contains(item, "/") && strings.Contains(message, item)
	}
	c.flags.Visit(func(f *pflag.Flag) {
		origin := c.origins[f.Name]
		concerned := slices.Contains(named, "--"+f.Name) || slices.ContainsFunc(strings.Split(f.Value.String(), ","), isQuoted)
		if concerned && origin != "" && !strings.Contains(message, origin) && !slices.Contains(sources, origin) {
			sources = append(sources, origin)
		}
	})
	return sources
}

// label names a setting as the operator has written it.
func (c *Config) label(flag string) string { return cmp.Or(c.origins[flag], "--"+flag) }
