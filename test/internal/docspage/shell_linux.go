package docspage

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/test/harness"
)

// command returns a command that root runs on the host.
func (h *Host) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", slices.Concat([]string{
		"--target", h.init, "--all", "env", "--ignore-environment", "--chdir=/root", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
		"TERM=dumb", "NO_COLOR=1", "SYSTEMD_PAGER=", "SHELL=/bin/bash",
		"ETCDCTL_COMMAND_TIMEOUT=60s", "ETCDCTL_DIAL_TIMEOUT=60s", // a busy machine may need more than 5 s and 2 s
	}, h.profile(), args)...)
}

// Try runs a script in a new shell, and returns all of its output.
func (h *Host) Try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := h.command(ctx, "bash", "-ec", script).CombinedOutput()
	return string(out), err
}

// Run runs a script that must succeed in a new shell.
func (h *Host) Run(script string) string {
	h.t.Helper()
	out, err := h.Try(script)
	if err != nil {
		h.t.Fatalf("%s: %s\n%v\n%s", h.Name, script, err, out)
	}
	return out
}

// Refuses runs a script that must fail with a message.
func (h *Host) Refuses(script, message string) {
	h.t.Helper()
	if out, err := h.Try(script); err == nil || !strings.Contains(out, message) {
		h.t.Fatalf("%s: %s does not fail with %q: %v\n%s", h.Name, script, message, err, out)
	}
}

// Until repeats a script until it succeeds.
func (h *Host) Until(script string) {
	h.t.Helper()
	h.repeat(script, func() (string, bool) {
		out, err := h.Try(script)
		return out, err == nil
	})
}

func (h *Host) repeat(what string, try func() (out string, ok bool)) {
	h.t.Helper()
	out, ok := "", false
	defer func() {
		if !ok {
			h.t.Logf("the last output:\n%s", out)
		}
	}()
	harness.Eventually(h.t, h.Name+": "+what, func() bool {
		out, ok = try()
		return ok
	})
}

// Do follows a step. A block of YAML has settings for keelson.yaml. Any other has commands, which must succeed,
// and print what the page shows.
func (h *Host) Do(b Block) string {
	h.t.Helper()
	if b.Language == "yaml" {
		h.Set(b.Text)
		return ""
	}
	out, err := h.Type(b.Text)
	h.t.Logf("%s:\n%s%s", h.Name, b.Text, out)
	if err != nil {
		h.t.Fatal(err)
	}
	if !b.Shows(out) {
		h.t.Errorf("%s%s\nbut the page shows:\n%s", b.Text, out, b.Output)
	}
	return out
}

// Await repeats a check until it prints what the page shows, whatever its exit code.
func (h *Host) Await(b Block) {
	h.t.Helper()
	if b.Output == "" {
		h.t.Fatalf("the page shows no output for %s", b.Text)
	}
	h.repeat(b.Text+b.Output, func() (string, bool) {
		out, _ := h.Type(b.Text)
		return out, b.Shows(out)
	})
}

// Type runs commands in the operator's terminal, and confirms what they ask. That shell keeps its exported variables
// and its working directory.
func (h *Host) Type(commands string) (string, error) {
	h.t.Helper()
	const state = "/run/operator.state"
	h.Write("/run/operator.sh", "test ! -e "+state+" || . "+state+"\n"+
		`trap '{ export -p; echo "cd $PWD"; } >`+state+"' EXIT\nset -eo pipefail\n"+commands)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := h.command(ctx, "script", "--quiet", "--return", "--command=bash /run/operator.sh", "/dev/null")
	keyboard, err := cmd.StdinPipe()
	check(h.t, err)
	screen := &terminal{keyboard: keyboard}
	cmd.Stdout, cmd.Stderr = screen, screen
	err = cmd.Run()
	return overwritten.ReplaceAllString(strings.ReplaceAll(string(screen.text), "\r\n", "\n"), ""), err
}

// overwritten matches text that a terminal shows only briefly, such as a progress bar.
var overwritten = regexp.MustCompile(`(?m)^.*\r`)

// terminal answers each question with yes.
type terminal struct {
	keyboard io.Writer
	text     []byte
	answered int
}

func (s *terminal) Write(p []byte) (n int, err error) {
	s.text = append(s.text, p...)
	for ; err == nil && s.answered < bytes.Count(s.text, []byte("[y/N]")); s.answered++ {
		_, err = io.WriteString(s.keyboard, "y\n")
	}
	return len(p), err
}

const settingsFile = "/etc/keelson/keelson.yaml"

// Set edits keelson.yaml as docs/configuration.md says: it changes the line of each key, or adds one.
// A key without a value is removed.
func (h *Host) Set(settings string) {
	h.t.Helper()
	file, err := os.ReadFile(h.Path(settingsFile))
	check(h.t, err)
	text := string(file)
	for line := range strings.Lines(strings.TrimSpace(settings) + "\n") {
		key, value, _ := strings.Cut(line, ":")
		text = regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(key)+`:.*\n`).ReplaceAllString(text, "")
		if strings.TrimSpace(value) != "" {
			text += line
		}
	}
	h.Write(settingsFile, text)
}
