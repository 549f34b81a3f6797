package endpoint

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

var encodedTwice = regexp.MustCompile(`%25([0-9A-Fa-f]{2})`)

// DecodeKine returns what one of kine's endpoints means since kine 0.17.10, which percent-decodes all of it once before its driver
// reads it. The result is in the notation of the releases that do not. It is text itself if there is no other reading.
//
// A part that the driver decodes too stays encoded once, so no character of a password can become a host's name.
func DecodeKine(text string) string {
	scheme, rest, _ := strings.Cut(text, "://")
	if _, err := url.PathUnescape(rest); err != nil || rest == "" { // those releases cannot run with it
		return text
	}
	var literal int // the length of the part that the driver does not decode
	switch {
	case scheme == "mysql" && strings.Contains(rest, "/"):
		literal = strings.LastIndexByte(rest, '/')
	case scheme == "mysql", scheme == "sqlite" && !strings.HasPrefix(rest, "file:"):
		literal = len(rest)
	}
	decoded, _ := url.PathUnescape(rest[:literal]) // a part of valid text, cut at a slash
	return scheme + "://" + decoded + encodedTwice.ReplaceAllString(rest[literal:], "%$1")
}

// BothFailed returns the error for a text of which neither the literal nor the decoded reading works.
func BothFailed(literal, decoded error) error {
	if literal.Error() == decoded.Error() {
		return literal
	}
	return fmt.Errorf("%w; percent-decoded, as kine 0.18 reads the endpoint: %w", literal, decoded)
}
