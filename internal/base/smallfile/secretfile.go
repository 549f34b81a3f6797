package smallfile

import (
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ReadSecret returns the text of a file without its byte order mark, the line break at its end,
// and blank lines after that. UTF-16, which PowerShell writes, is converted. Spaces in the
// password's own line are part of the password.
func ReadSecret(path string) (string, error) {
	content, err := Read(path, MaxText)
	if err != nil {
		return "", err
	}
	text, _, err := transform.String(unicode.BOMOverride(transform.Nop), string(content))
	if err != nil {
		return "", &os.PathError{Op: "decode", Path: path, Err: err}
	}
	end := len(strings.TrimRight(text, " \t\r\n"))
	if rest := strings.IndexAny(text[end:], "\r\n"); rest >= 0 {
		return text[:end+rest], nil
	}
	return text, nil
}

// TrimSecret removes what pasting or an editor adds to a key: byte order marks, and spaces around the text
// and around each of its lines.
func TrimSecret(text string) string {
	lines := strings.Split(strings.ReplaceAll(text, "\ufeff", ""), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
