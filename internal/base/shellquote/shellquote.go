// Package shellquote quotes the arguments of commands that keelson prints for copying. The
// result means the same in POSIX shells, zsh and fish.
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

func octal(text string) (escapes string) {
	for _, b := range []byte(text) {
		escapes += fmt.Sprintf(`\%03o`, b)
	}
	return escapes
}
