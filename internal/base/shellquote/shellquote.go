// Package shellquote quotes the arguments of commands that keelson prints for copying, and the variables
// that it writes to files. An argument means the same in POSIX shells, zsh and fish.
package shellquote

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// plain matches a word that needs no quotes. zsh expands a leading =, and fish a leading %.
var plain = regexp.MustCompile(`^[\w@+:,./-][\w@%+=:,./-]*$`)

// Word returns text as one shell word. Apart from line breaks, the result has only
// printable characters. No shell can pass a NUL byte, so text must not contain one.
func Word(text string) string {
	if plain.MatchString(text) {
		return text
	}
	if text == "" {
		return "''"
	}
	var word strings.Builder
	quoted := false
	write := func(part string, quote bool) {
		if quoted != quote {
			word.WriteByte('\'')
			quoted = quote
		}
		word.WriteString(part)
	}
	for text != "" {
		_, size := utf8.DecodeRuneInString(text)
		char := text[:size]
		text = text[size:]
		switch {
		case char == `'` || char == `\`: // fish reads a backslash as an escape even in single quotes
			write(`\`+char, false)
		case char != "\n" && printable.Line(char) != char: // a terminal would obey it
			write(`"$(printf '`+octal(char)+`')"`, false)
		default:
			write(char, true)
		}
	}
	write("", false)
	return word.String()
}

// Words returns each text as a word after a space.
func Words(texts ...string) (words string) {
	for _, text := range texts {
		words += " " + Word(text)
	}
	return words
}

// Path is Word for a path that stands alone, where a command would take a leading dash for a flag.
func Path(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return Word(path)
}

// Assignment returns a line that sets a variable for systemd's EnvironmentFile, a POSIX shell and s3config.ParseEnv.
// Word does not serve here, because systemd stops reading quotes after a backslash, and runs no printf.
func Assignment(name, value string) (string, error) {
	if printable.Line(value) != value {
		return "", fmt.Errorf("the value of %s has unprintable characters", name)
	}
	// The packaged unit takes a # after a space for the start of a comment, even within quotes.
	return name + "='" + strings.NewReplacer(`'`, `'"'"'`, "#", "''#").Replace(value) + "'\n", nil
}

func octal(text string) (escapes string) {
	for _, b := range []byte(text) {
		escapes += fmt.Sprintf(`\%03o`, b)
	}
	return escapes
}
