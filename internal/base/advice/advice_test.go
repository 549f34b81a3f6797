package advice

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestParts(t *testing.T) {
	const missing, other Code = "missing", "other"
	low := missing.Errorf("a.db: %w", fs.ErrNotExist)
	const cause = "a.db: file does not exist"
	for _, c := range []struct {
		err         error
		text, cause string
		code        Code
	}{
		{low, cause, cause, missing},
		{Tag(low, other), cause, cause, other},
		{Tag(low, fs.ErrClosed), cause, cause, missing},
		{Hint(low, ": run %s", "100%"), cause + ": run 100%", cause, missing},
		{Hint(fmt.Errorf("open (%w)", Hint(low, ": mount it")), "; see the manual"),
			"open (" + cause + ": mount it); see the manual", "open (" + cause + ")", missing},
		{errors.Join(Hint(low, ": a"), Hint(low, ": b")), cause + ": a\n" + cause + ": b", cause + "\n" + cause, missing},
	} {
		if c.err.Error() != c.text || Cause(c.err) != c.cause || CodeOf(c.err) != c.code || HasHint(c.err) != (c.text != c.cause) {
			t.Errorf("%q has cause %q, code %q, hint %t; want %+v", c.err, Cause(c.err), CodeOf(c.err), HasHint(c.err), c)
		}
		if !errors.Is(c.err, missing) || !errors.Is(c.err, fs.ErrNotExist) || errors.Is(c.err, fs.ErrExist) {
			t.Errorf("%q matches the wrong errors", c.err)
		}
	}
	if Hint(nil, ": a") != nil || Tag(nil, other) != nil || CodeOf(nil) != "" {
		t.Error("success has become an error")
	}
}
