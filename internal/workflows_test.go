package internal

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
)

type workflowJob struct {
	Uses    string
	With    struct{ Jobs string }
	Needs   []string
	Steps   []struct{ If, Run string }
	Minutes int `yaml:"timeout-minutes"`
}

func workflow(t *testing.T, name string) map[string]workflowJob {
	path := ".github/workflows/" + name + ".yaml"
	var file struct{ Jobs map[string]workflowJob }
	testaid.Must(t, yaml.Unmarshal([]byte(filesNamed(t, path)[path]), &file))
	return file.Jobs
}

// listedParts returns the job of each part in .ci/jobs.
func listedParts(t *testing.T) map[string]string {
	jobs := map[string]string{}
	for _, row := range regexp.MustCompile(`(?m)^(\w+) +(\S+) +(\d+)$`).FindAllStringSubmatch(filesNamed(t, ".ci/jobs")[".ci/jobs"], -1) {
		if minutes, _ := strconv.Atoi(row[3]); minutes > 60 {
			t.Errorf("the part %s takes more than an hour: split it", row[2])
		}
		jobs[row[2]] = row[1]
	}
	return jobs
}

func TestWorkflowsRunAllJobs(t *testing.T) {
	eachChange, nightly := workflow(t, "test")["test"].With.Jobs, workflow(t, "scheduled")["test"].With.Jobs
	for part, job := range listedParts(t) {
		if job == "full" && !strings.Contains(eachChange, strconv.Quote(part)) {
			t.Errorf("the workflow test does not run the part %s", part)
		}
		if !strings.Contains(nightly, strconv.Quote(job)) {
			t.Errorf("the workflow scheduled does not run the job %s", job)
		}
	}
}

// TestEveryMarkHasPart leaves out soak, whose tests take hours and run by hand.
func TestEveryMarkHasPart(t *testing.T) {
	parts := listedParts(t)
	mark := regexp.MustCompile(`tier\.(?:Scheduled\(\w+, |Runs\()"([^"]+)"`)
	for path, text := range filesNamed(t, "_test.go") {
		for _, match := range mark.FindAllStringSubmatch(text, -1) {
			if parts[match[1]] == "" && !slices.Contains([]string{"gate", "full", "soak"}, match[1]) {
				t.Errorf("%s: .ci/jobs has no part %s", path, match[1])
			}
		}
	}
}

func TestJobsOutlastTheirTests(t *testing.T) {
	const setup = 30 * time.Minute
	limit := time.Duration(workflow(t, "jobs")["run"].Minutes) * time.Minute
	targets, _, _ := strings.Cut(filesNamed(t, "test/Makefile")["test/Makefile"], "\nSOAK :=")
	for _, match := range regexp.MustCompile(`-timeout (\w+)`).FindAllStringSubmatch(targets, -1) {
		if timeout, err := time.ParseDuration(match[1]); err != nil || setup+timeout > limit {
			t.Errorf("test/Makefile has %s, but a job ends after %v", match[0], limit)
		}
	}
}

func TestPublishingComesLast(t *testing.T) {
	jobs := workflow(t, "release")
	if jobs["test"].Uses != "./.github/workflows/test.yaml" {
		t.Error("a release does not run the workflow test")
	}
	for name := range jobs {
		if name != "publish" && !slices.Contains(jobs["publish"].Needs, name) {
			t.Errorf("publishing does not wait for the job %s", name)
		}
	}
}

// TestRunnerHomeIsOpen: the runner's home has the mode 0750, and root in a user namespace cannot pass another user's directory.
func TestRunnerHomeIsOpen(t *testing.T) {
	for _, step := range workflow(t, "jobs")["run"].Steps {
		if strings.Contains(step.Run, "chmod o+x ~ ~/.cache") && step.If == "" {
			return
		}
		if strings.Contains(step.Run, ".ci/run") {
			break
		}
	}
	t.Error("no step lets every job enter the runner's home before .ci/run")
}
