package config

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// This file keeps the passwords among the settings private.

const mask = "***"

var (
	// A password in the notation of Go's MySQL driver is not escaped, so this takes as much as it can.
	userPassword      = regexp.MustCompile(`(?i)\b((?:postgres|postgresql|mysql|mariadb)://[^:/@\s]*:).*@`)
	parameterPassword = regexp.MustCompile(`([?& ]\w*(?:password|secret|_key)=)[^&\n]*`)
	heartbeatSetting  = regexp.MustCompile(`(heartbeat-url:[ \t]*)\S.*`)
)

// MaskPasswords hides the passwords of the database URLs in text.
func MaskPasswords(text string) string {
	text = parameterPassword.ReplaceAllString(text, "${1}"+mask)
	return userPassword.ReplaceAllString(text, "${1}"+mask+"@")
}

// MaskFile hides the secrets in a valid configuration file, also in its comments.
func MaskFile(content []byte) ([]byte, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(content, &document); err != nil || !maskNode(&document) {
		return content, err
	}
	return yaml.Marshal(&document)
}

func maskNode(n *yaml.Node) (changed bool) {
	for _, text := range []*string{&n.Value, &n.HeadComment, &n.LineComment, &n.FootComment} {
		masked := heartbeatSetting.ReplaceAllString(MaskPasswords(*text), "${1}"+mask)
		*text, changed = masked, changed || masked != *text
	}
	for i, child := range n.Content {
		isHeartbeat := n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == "heartbeat-url"
		if value := resolved(child); isHeartbeat && !isNull(value) {
			value.Value, changed = mask, true
		}
		changed = maskNode(child) || changed
	}
	return changed
}

// checkPasswordFile refuses a configuration file from which everyone can read the database's password.
func (c *Config) checkPasswordFile() error {
	value := c.datastoreInFile
	if !registry.HasSecret(strings.TrimSpace(value.text)) {
		return nil
	}
	if err := smallfile.CheckPrivate(value.path); err != nil {
		return Usagef("%s", err)
	}
	return nil
}
