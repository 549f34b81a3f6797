package decodecheck

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v2"
)

// encryptionProvider is an item of the providers in kube-apiserver's encryption configuration.
type encryptionProvider struct {
	AESGCM, AESCBC, Secretbox *encryptionKeys
	KMS                       map[string]any
	Identity                  *struct{}
}

type encryptionKeys struct {
	Keys []struct{ Name, Secret string }
}

var yamlLine = regexp.MustCompile(`line \d+`)

// validateEncryption finds the common mistakes that keep kube-apiserver from starting with an
// encryption configuration. Other commands accept such a file, because they only need its keys.
func validateEncryption(config []byte) error {
	var file struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Resources  []struct {
			Resources []string
			Providers []encryptionProvider
		}
	}
	if err := yaml.UnmarshalStrict(config, &file); err != nil { // its text may quote a key
		return fmt.Errorf("%s has an unknown or repeated field, which only old releases ignore", yamlLine.FindString(err.Error()))
	}
	var earlier []string
	for i, rule := range file.Resources {
		if len(rule.Resources) == 0 || len(rule.Providers) == 0 {
			return fmt.Errorf("resources[%d] needs resources and providers", i)
		}
		for j, name := range rule.Resources {
			if name == "*" || name != strings.ToLower(name) {
				return fmt.Errorf("%q is not a resource name", name)
			}
			if slices.Contains(rule.Resources[:j], name) {
				return fmt.Errorf("resources[%d] lists %q twice", i, name)
			}
			_, group, _ := strings.Cut(name, ".")
			for _, wildcard := range []string{"*.*", "*." + group} {
				if name != wildcard && (slices.Contains(earlier, wildcard) || slices.Contains(rule.Resources, wildcard)) {
					return fmt.Errorf("%q masks %q", wildcard, name)
				}
			}
		}
		earlier = append(earlier, rule.Resources...)
		for j, p := range rule.Providers {
			if err := p.validate(); err != nil {
				return fmt.Errorf("resources[%d].providers[%d] %w", i, j, err)
			}
		}
	}
	return nil
}

func (p encryptionProvider) validate() error {
	n := 0
	for _, set := range []bool{p.AESGCM != nil, p.AESCBC != nil, p.Secretbox != nil, p.KMS != nil, p.Identity != nil} {
		if set {
			n++
		}
	}
	if n != 1 {
		return errors.New("must have exactly one provider, as in - identity: {}")
	}
	local := cmp.Or(p.AESGCM, p.AESCBC, p.Secretbox)
	if local == nil {
		return nil
	}
	if len(local.Keys) == 0 {
		return errors.New("has no keys")
	}
	for _, key := range local.Keys {
		if key.Name == "" {
			return errors.New("has a key with no name")
		}
	}
	return nil
}
