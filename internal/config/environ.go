package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Prefixes of environment variables. ETCD_* variables are read only for etcd's flags.
const (
	EnvPrefix     = "KEELSON_"
	EtcdEnvPrefix = "ETCD_"
)

// nonFlagVariables are etcd's variables that correspond to no flag.
var nonFlagVariables = []string{"ETCD_VERSION", "ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY", "ETCD_CLIENT_DEBUG"}

// kubeVariable matches, after the prefix, the variables that Kubernetes sets in a pod for a
// service with a name such as keelson, etcd or etcd-proxy.
var kubeVariable = regexp.MustCompile(`^([A-Z0-9_]+_)?(SERVICE_HOST=|SERVICE_PORT(_[A-Z0-9_]+)?=|PORT=[a-z]+://|PORT_[0-9]+_(TCP|UDP|SCTP)(_[A-Z]+)?=)`)

func envName(flag string) string { return EnvPrefix + envSuffix(flag) }

func envSuffix(flag string) string {
	return strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func flagName(suffix string) string {
	return strings.ToLower(strings.ReplaceAll(suffix, "_", "-"))
}

// variable is an environment variable.
type variable struct{ name, value string }

// environment holds the relevant variables by flag name.
type environment struct {
	own, etcd map[string]variable
	empty     map[string]variable // these count as unset
}

// lookup returns the variable that takes precedence for a flag.
func (e *environment) lookup(flag string) (variable, bool) {
	if v, ok := e.own[flag]; ok {
		return v, true
	}
	v, ok := e.etcd[flag]
	return v, ok
}

// addVariable stores v under the name of its flag. A current name wins over a deprecated one.
func addVariable(to map[string]variable, suffix string, v variable, fs *pflag.FlagSet) {
	old := flagName(suffix)
	flag, value := currentFlag(old, v.value, fs)
	before, twice := to[flag]
	switch {
	case twice && flag == gatesFlag:
		value = before.value + "," + value
	case twice && flag != old:
		return
	}
	to[flag] = variable{v.name, value}
}

// readEnviron collects the relevant variables. As in etcd, an empty one counts as unset.
func readEnviron(environ []string, fs *pflag.FlagSet) *environment {
	env := &environment{own: map[string]variable{}, etcd: map[string]variable{}, empty: map[string]variable{}}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		own, ownFound := strings.CutPrefix(pair, EnvPrefix)
		etcd, etcdFound := strings.CutPrefix(pair, EtcdEnvPrefix)
		switch {
		case kubeVariable.MatchString(own) && ownFound || kubeVariable.MatchString(etcd) && etcdFound:
		case ownFound && value == "":
			addVariable(env.empty, strings.TrimPrefix(name, EnvPrefix), variable{name: name}, fs)
		case ownFound:
			addVariable(env.own, strings.TrimPrefix(name, EnvPrefix), variable{name, value}, fs)
		case !etcdFound || slices.Contains(nonFlagVariables, name):
		case value == "":
			addVariable(env.empty, strings.TrimPrefix(name, EtcdEnvPrefix), variable{name: name}, fs)
		default:
			addVariable(env.etcd, strings.TrimPrefix(name, EtcdEnvPrefix), variable{name, value}, fs)
		}
	}
	return env
}

// configFile returns the path of the configuration file that the environment names.
func (e *environment) configFile() string {
	v, _ := e.lookup("config-file")
	return v.value
}

// checkEnviron removes unknown and ignored variables from env, and warns about them.
func (c *Config) checkEnviron(fs *pflag.FlagSet, env *environment) {
	for flag, v := range env.own {
		if fs.Lookup(flag) != nil {
			continue
		}
		delete(env.own, flag)
		if near := Nearest(flag, fs); near != "" {
			c.warnf("%s is not known; did you mean %s?", v.name, envName(near))
		}
	}
	maps.DeleteFunc(env.empty, func(flag string, v variable) bool {
		return strings.HasPrefix(v.name, EtcdEnvPrefix) && (c.ConfigFile != "" || !isEtcdFlag(flag))
	})
	for flag, v := range env.etcd {
		given := fs.Lookup(flag)
		if c.ConfigFile != "" && flag != "config-file" {
			delete(env.etcd, flag)
			c.warnf("%s is ignored, because --config-file is set: put %s there, or use %s", v.name, flag, envName(flag))
			continue
		}
		if given == nil || !isEtcdFlag(flag) {
			delete(env.etcd, flag)
			c.warnUnknownVariable(fs, flag, v)
			continue
		}
		if own, ok := env.own[flag]; ok && own.value != v.value {
			c.warnf("%s is ignored, because %s is set: remove one of them", v.name, own.name)
		} else if given.Changed && given.Value.String() != v.value {
			c.warnf("%s is ignored, because --%s is set: remove one of them", v.name, flag)
		} else if !ok && !given.Changed {
			c.FromEtcd = append(c.FromEtcd, v.name)
		}
	}
	slices.Sort(c.FromEtcd)
	slices.Sort(c.Warnings)
}

// warnUnknownVariable warns about an ETCD_* variable that matches no flag, as etcd does.
func (c *Config) warnUnknownVariable(fs *pflag.FlagSet, flag string, v variable) {
	switch near := Nearest(flag, fs); {
	case near == "":
		c.warnf("%s is not known", v.name)
	case !isEtcdFlag(near):
		c.warnf("%s is not known; did you mean %s?", v.name, envName(near))
	default:
		c.warnf("%s is not known; did you mean %s?", v.name, EtcdEnvPrefix+envSuffix(near))
	}
}

func (c *Config) warnf(format string, args ...any) {
	c.Warnings = append(c.Warnings, fmt.Sprintf(format, args...))
}
