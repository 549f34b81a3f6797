package sqlitefile

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"strings"
)

var percent = regexp.MustCompile(`%([0-9A-Fa-f]{2})?`)

// PathOf returns the path in one of SQLite's file: URIs, given without its parameters.
// Any other name is a path already.
func PathOf(name string) (path string, err error) {
	if !strings.HasPrefix(name, "file:") {
		return name, nil
	}
	u, err := url.Parse(percent.ReplaceAllStringFunc(name, func(escape string) string {
		if escape == "%" { // SQLite takes it literally
			return "%25"
		}
		return escape
	}))
	if err == nil {
		path, err = url.PathUnescape(u.Opaque)
	}
	if err != nil || u.Host != "" && u.Host != "localhost" {
		return "", errors.New("write sqlite://file:/path/to/state.db")
	}
	return cmp.Or(path, u.Path), nil
}
