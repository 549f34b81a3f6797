package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// spec is a test in Ginkgo's JSON report, or a step that sets up the suite.
type spec struct {
	ContainerHierarchyTexts []string
	LeafNodeType            string
	LeafNodeText            string
	State                   string
	StartTime, EndTime      time.Time
	Failure                 struct{ Message string }
}

func (s spec) name() string {
	return strings.Join(slices.Concat(s.ContainerHierarchyTexts, []string{s.LeafNodeText}), " ")
}

func (s spec) passed() bool { return s.LeafNodeType == "It" && s.State == "passed" }

// parseExcluded returns the names in excluded.txt. Each paragraph there is a reason, as a comment, and its tests.
func parseExcluded(text string, release []string) (names []string, err error) {
	explained := false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
			explained = line != ""
		case !explained:
			return nil, fmt.Errorf("no reason is given for %s", line)
		case !slices.Contains(release, line):
			return nil, fmt.Errorf("the release has no conformance test %s", line)
		case slices.Contains(names, line):
			return nil, fmt.Errorf("listed twice: %s", line)
		default:
			names = append(names, line)
		}
	}
	return names, nil
}

// judge returns a problem for each wanted test that did not pass.
func judge(wanted []string, report []spec) (problems []string) {
	specs := map[string]spec{}
	for _, s := range report {
		specs[s.name()] = s
	}
	for _, name := range wanted {
		s, found := specs[name]
		if !found {
			problems = append(problems, "not run: "+name)
		} else if !s.passed() {
			problems = append(problems, fmt.Sprintf("%s: %s\n%.2000s", s.State, name, s.Failure.Message))
		}
	}
	return problems
}

func TestParseExcluded(t *testing.T) {
	for text, want := range map[string]string{
		"# nothing\n":                  "[] <nil>",
		"# why\na\n\n# why not\nb\n":   "[a b] <nil>",
		"# why\na\n\nb\n":              "[] no reason is given for b",
		"# why\nc\n":                   "[] the release has no conformance test c",
		"# why\na\n\n# and again\na\n": "[] listed twice: a",
	} {
		if got := fmt.Sprint(parseExcluded(text, []string{"a", "b"})); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestJudge(t *testing.T) {
	var report []spec
	for _, state := range []string{"passed", "failed", "skipped", "timedout"} {
		report = append(report, spec{ContainerHierarchyTexts: []string{"it"}, LeafNodeType: "It", LeafNodeText: state, State: state})
	}
	got := judge([]string{"it passed", "it failed", "it skipped", "it timedout", "it is missing"}, report)
	want := []string{"failed: it failed\n", "skipped: it skipped\n", "timedout: it timedout\n", "not run: it is missing"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
