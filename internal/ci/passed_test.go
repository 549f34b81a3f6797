package main

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// newJobs returns a checkout whose parts print what go test would. A file in bin makes a part fail or skip.
func newJobs(t *testing.T) *checkout {
	c := newCheckout(t, map[string]string{
		jobsFile:   "full suites 1\nshort one 1\nshort two 1\nlong slow 50\n",
		passedFile: "",
		".ci/steps": `gate=(suites) alone=()
			prepare() { true; }
			steps() { need ${NEEDS:-sh} && step "$1"; }`,
		"Makefile": `suites one two slow:
	@echo "$@ has the seed $${KEELSON_SEED:-fixed}$$KEELSON_TEST_BACKEND" >>bin/ran
	@[ -e bin/$@.absent ] || echo "--- $$(cat bin/$@.outcome 2>/dev/null || echo PASS): Test_$@ (0s)"
	@echo "ok github.com/keelson-io/keelson/a"; ! grep -qs FAIL bin/$@.outcome`,
		"a/a_test.go":  "func Test_suites(t *testing.T) {\n}\nfunc Test_one(t *testing.T) {\n\ttier." + "Scheduled(t, \"one\")\n}\n",
		"main.go":      "",
		"CHANGELOG.md": "## 0.1.0\n",
	})
	c.sh(0, "mkdir bin")
	return c
}

// wantPassed checks the lines of .ci/passed.
func (c *checkout) wantPassed(lines ...string) {
	c.Helper()
	got := strings.TrimSpace(c.sh(0, "grep -v '^#' "+passedFile+" | tr -s ' '"))
	if want := strings.Join(lines, "\n"); got != want {
		c.Fatalf("%s has\n%s\nwant\n%s", passedFile, got, want)
	}
}

func TestOnlyPassesAreRecorded(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	needRoot(t)
	c := newJobs(t)
	c.sh(2, ".ci/run suites typo", "typo is no job")
	c.sh(2, "GOFLAGS=-run=Nothing .ci/run suites", "GOFLAGS selects tests")
	c.sh(2, "mkdir -p bin/ci/suites; echo $$ >bin/ci/suites/pid; .ci/run suites", "another run")
	c.sh(0, "KEELSON_SEED=7 .ci/run one", "not recorded")
	c.sh(3, "echo SKIP >bin/one.outcome; .ci/run one", "one lacks", "Test_one")
	c.sh(3, "rm bin/one.outcome; NEEDS=no-such-program .ci/run one", "one lacks no-such-program")
	c.sh(0, "touch new.go; .ci/run one; rm new.go", "not recorded")
	c.sh(0, "rm bin/ran; KEELSON_SEED=new .ci/run && cat bin/ran", "suites has the seed fixed", "1 passed, 0 failed")
	c.wantPassed()

	c.write("main.go", "first")
	first := c.commit()
	c.sh(1, "echo FAIL >bin/one.outcome; MAKEFLAGS=-i .ci/run short", "1 passed, 1 failed")
	c.wantPassed("full never", "short failed two="+first, "long never")
	c.write("main.go", "second")
	second := c.commit()
	c.sh(0, "rm bin/one.outcome; .ci/run one && cat bin/ran", "one has the seed new")
	c.wantPassed("full never", "short "+first+" one="+second, "long never")
	c.sh(0, "KEELSON_TEST_BACKEND=etcd .ci/run two full && ! grep etcd bin/ran")
	c.wantPassed("full "+second, "short "+second, "long never")
	c.sh(1, "touch bin/one.absent bin/suites.absent; .ci/run one full", "no step ran a Test_one", "no step ran a Test_suites")
	c.wantPassed("full failed", "short failed two="+second, "long never")
	c.sh(0, "rm bin/*.absent; .ci/run one full")

	c.write(jobsFile, c.read(c.dir+"/"+jobsFile)+"short three 1\n") // a new part does not inherit its job's pass
	c.commit()
	c.sh(1, "go run ./internal/ci releasable", ".ci/run three")
}

func TestStaleRunsWhatIsFurthestBehind(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	needRoot(t)
	c := newJobs(t)
	var commits []string
	for _, file := range []string{"main.go", "go.sum", "other.go", "README.md"} {
		c.write(file, "\n")
		commits = append(commits, c.commit())
	}
	c.write(passedFile, "full "+commits[2]+"\nshort "+commits[0]+" one="+commits[1]+"\nlong 0123456789ab\n")
	c.sh(2, ".ci/run stale soon", "usage")
	c.sh(1, "echo FAIL >bin/one.outcome; .ci/run stale 30", "slow: left for later", "one: FAILED")
	c.sh(0, "cat bin/ran", "two has the seed new\none has the seed new\nsuites has the seed new\n")
	c.wantPassed("full "+commits[3], "short failed two="+commits[3], "long 0123456789ab")

	c.sh(0, "rm bin/one.outcome; NEEDS=no-such-program .ci/run stale 120", "slow lacks no-such-program")
	c.sh(0, ".ci/run stale 120", "slow: passed")
	c.commit() // of the record itself
	c.sh(0, ".ci/run stale 120", "=== stale jobs\nnone")
}

func TestReleaseNeedsEveryJob(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := newJobs(t)
	c.write(c.programs+"/skopeo", "#!/bin/sh\nexit 42\n") // the first step of publishing
	const publish = "git tag --force v0.1.0 && GITHUB_REPOSITORY=a GITHUB_ACTOR=b GITHUB_TOKEN=c .ci/release publish"
	c.write("main.go", "tested")
	tested := c.commit()
	c.write(passedFile, "full "+tested+"\nshort never one="+tested+"\nlong "+tested+"\n")
	c.commit()
	c.sh(1, publish, ".ci/run two", "refused")

	c.sh(1, "go run ./internal/ci record two HEAD && go run ./internal/ci releasable", ".ci/run two")
	c.write("README.md", "rebased away")
	c.sh(1, "go run ./internal/ci record two "+c.commit()+" && git reset --quiet HEAD~ && go run ./internal/ci releasable", ".ci/run two")
	c.sh(0, "go run ./internal/ci record two "+tested)
	for _, file := range []string{"docs/a.md", "README.md", "pkg/a/a_test.go", "pkg/a/testdata/db", "test/a/a.go", "internal/testaid/a.go"} {
		c.write(file, "changed")
	}
	c.commit()
	c.write("bin/release/keelson_0.0.9_linux_amd64.tar.gz", "older")
	c.sh(1, publish, "not the build of v0.1.0")
	c.sh(0, "cd bin/release && touch keelson_0.1.0_linux_amd64.tar.gz && sha256sum keelson* >SHA256SUMS")
	c.sh(42, publish)

	for _, file := range []string{"pkg/a/a.go", "go.sum", "internal/web/a.js", "packaging/keelson.yaml", "test/tools/etcd/go.sum", "new/dir"} {
		c.write(file, "\n")
		c.commit()
		c.sh(1, publish, ".ci/run slow", "refused")
		c.sh(0, "git reset --quiet --hard HEAD~")
	}
}
