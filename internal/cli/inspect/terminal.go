package inspect

import (
	"io"
	"unicode/utf8"
)

// terminal escapes the control and direction-changing characters in everything that a command
// prints. Pipes and files get the exact bytes.
type terminal struct {
	out     io.Writer
	partial []byte // the start of a character that the next write completes
}

func (t *terminal) Write(p []byte) (int, error) {
	text := append(t.partial, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
		}
	}
	t.partial = text[end:]
	if _, err := io.WriteString(t.out, escapeLines(string(text[:end]))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapedError is an error whose text may contain stored text.
type escapedError struct{ error }

func (e escapedError) Error() string { return escapeLines(e.error.Error()) }
func (e escapedError) Unwrap() error { return e.error }
