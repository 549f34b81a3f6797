// Package userpath expands ~ and $NAME in the paths that flags name. A shell expands
// neither in a configuration file, in a variable, or after "--flag=".
package userpath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// variable matches ${name} and $NAME.
var variable = regexp.MustCompile(`\$\{\w+\}|\$[A-Z_][A-Z0-9_]*\b`)

// localURL matches the scheme of a URL that continues with a path.
var localURL = regexp.MustCompile(`^(unixs?|sqlite):(//)?`)

// ExpandFlags expands the paths in the flags that are set. environ has NAME=value pairs.
func ExpandFlags(fs *pflag.FlagSet, environ []string) (warnings []string, err error) {
	fs.VisitAll(func(f *pflag.Flag) {
		found, flagErr := ExpandFlag(f, environ)
		warnings, err = append(warnings, found...), errors.Join(err, flagErr)
	})
	return warnings, err
}

// ExpandFlag is ExpandFlags for one flag.
func ExpandFlag(f *pflag.Flag, environ []string) (warnings []string, err error) {
	if !f.Changed || !takesPaths(f) {
		return nil, nil
	}
	items := []string{f.Value.String()}
	repeated, isRepeated := f.Value.(pflag.SliceValue)
	if isRepeated {
		items = repeated.GetSlice()
	} else if f.Value.Type() == "list" {
		items = strings.Split(items[0], ",")
	}
	for i, item := range items {
		expanded, warning, itemErr := Expand(item, environ)
		if itemErr != nil {
			err = errors.Join(err, fmt.Errorf("--%s: %w", f.Name, itemErr))
		} else if warning != "" {
			warnings = append(warnings, fmt.Sprintf("--%s: %s", f.Name, warning))
		}
		items[i] = expanded
	}
	if isRepeated {
		err = errors.Join(err, repeated.Replace(items))
	} else if text := strings.Join(items, ","); text != f.Value.String() {
		if f.Value.Type() == "list" { // Set may append
			err = errors.Join(err, f.Value.Set(""))
		}
		err = errors.Join(err, f.Value.Set(text))
	}
	return warnings, err
}

func takesPaths(f *pflag.Flag) bool {
	if kind := f.Value.Type(); kind != "string" && kind != "stringArray" && kind != "list" {
		return false
	}
	switch f.Name[strings.LastIndex(f.Name, "-")+1:] {
	case "backup", "dir", "file", "urls", "outputs", "datastore", "from", "to", "config", "cacert", "cert":
		return true
	}
	return false
}

// Expand expands a path, or the path of a unix or sqlite URL. Other URLs stay as they are:
// a password may contain a dollar sign.
//
// A path that exists as it is written is not expanded, since a server may keep its data
// there and would otherwise start empty.
func Expand(text string, environ []string) (expanded, warning string, err error) {
	scheme := localURL.FindString(text)
	path := text[len(scheme):]
	home := path == "~" || strings.HasPrefix(path, "~/")
	if strings.ContainsAny(path, ":@") || !home && !variable.MatchString(path) {
		return text, "", nil
	}
	existing := path
	if strings.HasPrefix(scheme, "unix") { // a socket exists only while it is served
		existing = filepath.Dir(path)
	}
	if _, err := os.Lstat(existing); err == nil && (home || variable.MatchString(existing)) {
		absolute, err := filepath.Abs(path)
		return text, fmt.Sprintf("%s exists under that very name, so ~ and $ are not expanded in it", absolute), err
	}
	if home {
		path = "${HOME}" + path[1:]
	}
	var unset []string
	expanded = variable.ReplaceAllStringFunc(path, func(reference string) string {
		value := lookup(environ, strings.Trim(reference, "${}"))
		if value == "" {
			unset = append(unset, reference)
		}
		return value
	})
	switch {
	case len(unset) == 0:
		return scheme + expanded, "", nil
	case strings.HasPrefix(path, unset[0]): // it would become a directory of that name, wherever keelson is started
		return text, "", fmt.Errorf("%s needs the variable %s, which is not set: write the full path", text, strings.Trim(unset[0], "${}"))
	}
	return text, fmt.Sprintf("the variable %s is not set, so %s is not expanded", strings.Trim(unset[0], "${}"), text), nil
}

func lookup(environ []string, name string) string {
	for _, pair := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value
		}
	}
	return ""
}
