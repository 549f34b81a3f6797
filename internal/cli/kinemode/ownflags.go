package kinemode

import (
	"errors"
	"flag"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/config"
)

// addOwnFlags adds keelson's flags, unless kine has the name. Kamaji can pass flags, but no variables.
func (s *settings) addOwnFlags(to *flag.FlagSet) {
	s.own = map[string]string{}
	own := pflag.NewFlagSet(Name, pflag.ContinueOnError)
	config.New().AddFlags(own)
	own.VisitAll(func(f *pflag.Flag) {
		set := func(value string) error {
			if earlier, twice := s.own[f.Name]; twice && earlier != value { // a list would lose its first part
				return errors.New("it is set twice")
			}
			s.own[f.Name] = value
			return nil
		}
		switch {
		case to.Lookup(f.Name) != nil:
		case f.NoOptDefVal == "true":
			to.BoolFunc(f.Name, "", set)
		default:
			to.Func(f.Name, "", set)
		}
	})
}

// withOwnFlags turns keelson's flags into their variables, so that the same rules apply to both.
func (s *settings) withOwnFlags(environ []string) []string {
	environ = slices.Clone(environ)
	for name, value := range s.own {
		prefix := variableOf(name) + "="
		environ = slices.DeleteFunc(environ, func(pair string) bool { return strings.HasPrefix(pair, prefix) })
		environ = append(environ, prefix+value)
	}
	return environ
}

// asTyped makes a message about such a variable name the flag.
func (s *settings) asTyped(message string) string {
	for name := range s.own {
		message = regexp.MustCompile(variableOf(name)+`\b`).ReplaceAllLiteralString(message, "--"+name)
	}
	return message
}
