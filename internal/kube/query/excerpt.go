package query

import "strings"

// Excerpts shortens two texts to the part where they begin to differ.
func Excerpts(a, b string, most int) (string, string) {
	context := most / 3
	x, y, common := []rune(a), []rune(b), 0
	for common < min(len(x), len(y)) && x[common] == y[common] {
		common++
	}
	if max(len(x), len(y)) > most && common > context {
		a, b = "…"+string(x[common-context:]), "…"+string(y[common-context:])
	}
	return Shorten(a, most), Shorten(b, most)
}

// Shorten cuts a text after this many characters. The result shares no memory with it.
func Shorten(text string, most int) string {
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return strings.Clone(text)
}
