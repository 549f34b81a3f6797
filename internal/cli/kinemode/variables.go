package kinemode

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// variableOf returns the name of the variable for one of keelson's flags.
func variableOf(flag string) string {
	return config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(flag, "--"), "-", "_"))
}

// kineVariableOf is variableOf for one of kine's flags.
func kineVariableOf(flag string) string {
	return "KINE_" + strings.TrimPrefix(variableOf(flag), config.EnvPrefix)
}

// inheritTLS takes the files that kine's flags do not name from keelson's variables.
func (s *settings) inheritTLS(environ []string) {
	for flag, file := range map[string]*string{"cert-file": &s.certFile, "key-file": &s.keyFile, "trusted-ca-file": &s.trustedCAFile} {
		*file = cmp.Or(*file, cli.LookupEnviron(environ, variableOf(flag)))
	}
}

// overridden returns a warning for each of keelson's variables that has no effect with args.
func overridden(args, environ []string) (warnings []string) {
	for _, arg := range args {
		flag, value, _ := strings.Cut(arg, "=")
		if set := cli.LookupEnviron(environ, variableOf(flag)); set != "" && set != value {
			warnings = append(warnings, fmt.Sprintf("%s is ignored, because kine's flags and their defaults decide this: keelson kine --help lists them", variableOf(flag)))
		}
	}
	return warnings
}
