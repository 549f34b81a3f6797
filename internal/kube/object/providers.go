package object

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// rule is an entry of an encryption configuration.
type rule struct {
	resources []string // as secrets, deployments.apps, *.apps, *. or *.*
	prefixes  []string // of the values that its providers read
	identity  bool     // it reads values that are not encrypted
	byPrefix  map[string][]open
}

// Accepts returns an error if a kube-apiserver with this configuration has no provider for a
// value of the resource. It does not try to decrypt the value. A nil Keys accepts everything.
func (k *Keys) Accepts(r Resource, value []byte) error {
	if k == nil {
		return nil
	}
	rules := k.rulesFor(r)
	if !encrypted(value) {
		if len(rules) == 0 || slices.ContainsFunc(rules, func(r rule) bool { return r.identity }) {
			return nil
		}
		return errors.New("not encrypted, but the encryption configuration has no identity provider for its resource")
	}
	for _, rule := range rules {
		if slices.ContainsFunc(rule.prefixes, func(prefix string) bool { return bytes.HasPrefix(value, []byte(prefix)) }) {
			return nil
		}
	}
	return fmt.Errorf("%w, which the encryption configuration does not list for its resource", encryptedError(value))
}

// For returns only the keys that kube-apiserver uses for a resource. They decrypt only what it can.
func (k *Keys) For(r Resource) *Keys {
	if k == nil {
		return nil
	}
	own := &Keys{byPrefix: make(map[string][]open), rules: k.rulesFor(r), firstFit: true}
	for _, rule := range own.rules {
		for prefix, opens := range rule.byPrefix {
			own.byPrefix[prefix] = append(own.byPrefix[prefix], opens...)
		}
	}
	return own
}

// rulesFor returns the rules that have the first pattern that matches the resource.
func (k *Keys) rulesFor(r Resource) (rules []rule) {
	patterns := []string{strings.TrimSuffix(r.Name+"."+r.Group, "."), "*." + r.Group, "*.*"}
	for _, rule := range k.rules {
		if i := slices.IndexFunc(patterns, func(p string) bool {
			return slices.Contains(rule.resources, p) || !strings.Contains(p, ".") && slices.Contains(rule.resources, p+".")
		}); i >= 0 {
			patterns, rules = patterns[i:i+1], append(rules, rule)
		}
	}
	return rules
}
