package inspect_test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTranscripts replays each file in testdata/Transcripts against a new server. To add a case, write its
// steps and run make transcripts, which fills in the revisions and the indented output. The steps are:
//
//	put KEY VERSION KIND [{METADATA} [{OTHER FIELDS}]]   store an object; KEY may be relative to /registry
//	set KEY "VALUE"                                      store a value, quoted as in Go
//	delete KEY
//	compact                                              write /last, and remove all old versions
//	save TMP/FILE                                        save a snapshot
//	append TMP/FILE TEXT                                 add a line to a file
//	stop                                                 stop the server, whose directory is DATA
//	$ ARGUMENTS                                          run keelson, by default with --from=SERVER
func TestTranscripts(t *testing.T) {
	t.Parallel()
	dir := os.DirFS("testdata/Transcripts")
	files, err := fs.Glob(dir, "*/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(file, ".txt"), func(t *testing.T) {
			t.Parallel()
			script, err := fs.ReadFile(dir, file)
			testaid.Must(t, err)
			testaid.Transcript(t, replay(t, string(script)))
		})
	}
}

func replay(t *testing.T, script string) string {
	s, tmp := clitest.NewStore(t), t.TempDir()
	expand := strings.NewReplacer("SERVER", s.Endpoint, "DATA", s.Dir, "TMP", tmp)
	shorten := strings.NewReplacer(s.Endpoint, "SERVER", s.Dir, "DATA", tmp, "TMP")
	var out strings.Builder
	for line := range strings.SplitSeq(script, "\n") {
		if line == "" || line[0] == ' ' {
			continue
		}
		line = strings.TrimLeft(line, "0123456789 ")
		switch verb, args, _ := strings.Cut(line, " "); verb {
		case "#":
		case "$":
			if !strings.Contains(args, "--from") && !strings.Contains(args, "--data-dir") {
				args += " --from=SERVER"
			}
			line = "\n" + line + "\n" + shorten.Replace(output(t, expand.Replace(args)))
		case "save":
			clitest.MustRun(t, "snapshot", "save", expand.Replace(args), "--endpoints="+s.Endpoint)
		case "append":
			name, text, _ := strings.Cut(expand.Replace(args), " ")
			old, _ := os.ReadFile(name) // it may be new
			testaid.Must(t, os.WriteFile(name, fmt.Appendln(old, text), 0o600))
		case "stop":
			s.Stop()
		default:
			line = fmt.Sprintf("%d %s", writeStep(s, verb, args), line)
		}
		out.WriteString(line + "\n")
	}
	return strings.TrimSpace(strings.ReplaceAll(out.String(), "\n\n\n$", "\n\n$")) + "\n"
}

// writeStep changes the store, and returns its revision.
func writeStep(s *clitest.Store, verb, args string) int64 {
	key, value, _ := strings.Cut(args, " ")
	if !strings.HasPrefix(key, "/") {
		key = "/registry/" + key
	}
	switch verb {
	case "put":
		m := regexp.MustCompile(`^(\S+) (\S+)(?: \{(.*?)\}(?: \{(.*)\})?)?$`).FindStringSubmatch(value)
		if m == nil {
			s.T.Fatalf("invalid step: put %s", args)
		}
		s.Object(key, m[1], m[2], strings.TrimPrefix(m[3]+",", ","), strings.TrimSuffix(","+m[4], ","))
	case "set":
		value, err := strconv.Unquote(value)
		testaid.Must(s.T, err)
		s.Set(key, value)
	case "delete":
		s.Remove(key)
	case "compact":
		s.CompactAll()
	default:
		s.T.Fatalf("unknown step %q", verb)
	}
	now, err := s.Get(s.T.Context(), key)
	testaid.Must(s.T, err)
	return now.Header.Revision
}

// clock matches the times in an undo plan, which are mostly those of the test's own run.
var clock = regexp.MustCompile(`(revision \d+, ).* ago\)|( at )(\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d`)

// waitNotice matches what a command says while a busy machine keeps it waiting.
var waitNotice = regexp.MustCompile(`(?m)^keelson: waiting for .* so far\)\n`)

// output returns the indented stdout, stderr and exit code of a command.
func output(t *testing.T, args string) (indented string) {
	stdout, stderr, code := clitest.Run(t, nil, strings.Fields(args)...)
	stderr = waitNotice.ReplaceAllString(stderr, "")
	if stdout != "" && !strings.HasSuffix(stdout, "\n") {
		stdout += "\n(no newline)\n"
	}
	if code != clitest.ExitOK {
		stderr += fmt.Sprintf("exit code %d\n", code)
	}
	for line := range strings.Lines(clock.ReplaceAllString(stdout, "$1${2}TIME") + stderr) {
		indented += strings.TrimRight("    "+line, " \n") + "\n"
	}
	return indented
}
