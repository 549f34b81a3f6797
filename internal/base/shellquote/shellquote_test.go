package shellquote

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/printable"
)

func TestWord(t *testing.T) {
	for text, want := range map[string]string{
		"/var/lib/keelson": "/var/lib/keelson",
		"":                 "''",
		"a b":              "'a b'",
		"it's":             `'it'\''s'`,
		`a\'b`:             `'a'\\\''b'`,
		"%self":            "'%self'",
		"a\x1bb":           `'a'"$(printf '\033')"'b'`,
	} {
		if got := Word(text); got != want {
			t.Errorf("Word(%q) = %s, want %s", text, got, want)
		}
	}
}

func TestShellsReadTheText(t *testing.T) {
	texts := []string{
		"", "plain", "a b", `x\';echo run;#`, `\`, `\\`, `'`, `"`, "$HOME", "$(echo run)", "(echo run)", "`echo run`", "*", "~", "{a,b}",
		"%self", "=sh", "!!", "#", "a\nb\n", "\t", "\r", "\x03\x15\x1b[201~", "a\u202eb", "größe",
	}
	script, want := `printf '[%s]'`, ""
	for _, text := range texts {
		script += " " + Word(text)
		want += "[" + text + "]"
	}
	if printable.Lines(script) != script {
		t.Errorf("the command has unprintable characters: %q", script)
	}
	for _, shell := range []string{"sh", "bash", "zsh -f", "fish --no-config"} {
		args := append(strings.Fields(shell), "-c", script)
		t.Run(args[0], func(t *testing.T) {
			if _, err := exec.LookPath(args[0]); err != nil {
				t.Skipf("%s is not installed", args[0])
			}
			cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
			cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir())
			if got, err := cmd.Output(); err != nil || string(got) != want {
				t.Errorf("got %q, %v\nwant %q", got, err, want)
			}
		})
	}
}

func TestPathIsNoFlag(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "mkdir "+Path("-a b")+" && test -d './-a b'")
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
