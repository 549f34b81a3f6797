// Command ci keeps the records of the scripts in .ci. It runs in the root of a checkout.
//
//	ci inputs MODULE       prints a digest of what the module's tests can read without Go's test cache noticing
//	ci stale               prints the parts of jobs that are behind, the furthest first, each with its minutes
//	ci record PART COMMIT  notes in .ci/passed that a part has passed on a commit, or with "failed" that it has not
//	ci releasable          fails unless every job has passed on the product code of HEAD
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	switch {
	case len(args) == 2 && args[0] == "inputs":
		return printInputs(out, args[1])
	case len(args) == 1 && args[0] == "stale":
		return printStale(out)
	case len(args) == 3 && args[0] == "record":
		return record(args[1], args[2])
	case len(args) == 1 && args[0] == "releasable":
		return checkReleasable()
	}
	return errors.New("usage: ci inputs MODULE | stale | record PART COMMIT | releasable")
}

func git(args ...string) (string, error) {
	var errs strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, errs.String())
	}
	return strings.TrimSpace(string(out)), nil
}
