package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

const (
	jobsFile   = ".ci/jobs"
	passedFile = ".ci/passed"
	never      = "never"

	passedHeader = "# Each job, and the last commit on which it passed. Parts that have passed since then follow. .ci/run writes this file.\n"
)

var (
	commitID   = regexp.MustCompile(`^[0-9a-f]{7,40}$`)
	notProduct = regexp.MustCompile(`_test\.go$|/testdata/|\.md$|` +
		`^(\.ci|\.github|bench|docs|test|internal/(ci|simulation|testaid))/|^\.golangci`)
)

// isProduct reports whether a file can affect a release. A file that is on no list can.
func isProduct(name string) bool {
	return !notProduct.MatchString(name) || strings.HasPrefix(name, "test/tools/etcd/") // the image has its etcdctl and etcdutl
}

// part is the smallest piece of a job that can run alone.
type part struct {
	job, name, minutes string

	passed         string // a commit, "never", or "failed" if the last run has
	behind         int    // how many commits HEAD has that passed lacks
	productChanged bool
}

// rows returns the fields of each line of a file, without comments.
func rows(name string) (all [][]string, _ error) {
	text, err := os.ReadFile(name)
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if fields := strings.Fields(line); len(fields) > 0 {
			all = append(all, fields)
		}
	}
	return all, err
}

// readParts returns the parts in the order of the jobs' table.
func readParts() (parts []part, _ error) {
	jobs, err := rows(jobsFile)
	if err != nil {
		return nil, err
	}
	records, err := rows(passedFile)
	if err != nil {
		return nil, err
	}
	ofJob, ofPart := map[string]string{}, map[string]string{}
	for _, row := range records {
		if len(row) < 2 {
			return nil, fmt.Errorf("%s: the line %q has no commit: after a merge conflict, keep one line for each job", passedFile, row[0])
		}
		ofJob[row[0]] = row[1]
		for _, later := range row[2:] {
			name, commit, _ := strings.Cut(later, "=")
			ofPart[name] = commit
		}
	}
	for _, row := range jobs {
		if len(row) != 3 {
			return nil, fmt.Errorf("%s: the line %q needs a job, a part and its minutes", jobsFile, strings.Join(row, " "))
		}
		p := part{job: row[0], name: row[1], minutes: row[2]}
		if err := p.setPassed(cmp.Or(ofPart[p.name], ofJob[p.job], never)); err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// setPassed compares a commit with HEAD.
func (p *part) setPassed(commit string) error {
	p.passed, p.behind, p.productChanged = commit, math.MaxInt, true
	if !p.existedIn(commit) {
		return nil
	}
	count, err := git("rev-list", "--count", commit+"..HEAD", "--", ":!"+passedFile)
	if err != nil {
		return err
	}
	changed, err := git("diff", "--name-only", "--no-renames", commit, "HEAD")
	if err != nil {
		return err
	}
	p.productChanged = changed != "" && slices.ContainsFunc(strings.Split(changed, "\n"), isProduct)
	p.behind, err = strconv.Atoi(count)
	return err
}

// existedIn reports whether a commit has the part, and precedes HEAD. Other clones lack a commit that a rebase has replaced.
func (p *part) existedIn(commit string) bool {
	if !commitID.MatchString(commit) {
		return false
	}
	if _, err := git("merge-base", "--is-ancestor", commit, "HEAD"); err != nil {
		return false
	}
	_, err := git("grep", "--quiet", "--fixed-strings", " "+p.name+" ", commit, "--", jobsFile)
	return err == nil
}

// furthestFirst puts the parts that block a release before those that have only missed changes of tests and pages.
func furthestFirst(a, b part) int {
	switch {
	case a.productChanged == b.productChanged:
		return cmp.Compare(b.behind, a.behind)
	case a.productChanged:
		return -1
	}
	return 1
}

func printStale(out io.Writer) error {
	parts, err := readParts()
	if err != nil {
		return err
	}
	slices.SortStableFunc(parts, furthestFirst)
	for _, p := range parts {
		if p.behind == 0 && !p.productChanged {
			continue
		}
		if _, err := fmt.Fprintln(out, p.name, p.minutes); err != nil {
			return err
		}
	}
	return nil
}

func checkReleasable() error {
	parts, err := readParts()
	if err != nil {
		return err
	}
	var behind strings.Builder
	for _, p := range parts {
		if p.productChanged {
			fmt.Fprintf(&behind, "  .ci/run %-24s # of the job %s; last result: %s\n", p.name, p.job, p.passed)
		}
	}
	if behind.Len() > 0 {
		return errors.New("these have not passed on this product code:\n" + behind.String() +
			"Run them, and commit " + passedFile + ". In a shallow clone, run git fetch --unshallow first.")
	}
	return nil
}

func record(name, commit string) error {
	lock, err := os.Open(jobsFile)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil { // two parts can end at once
		return err
	}
	parts, err := readParts()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
	if i < 0 {
		return fmt.Errorf("%s has no part %s", jobsFile, name)
	}
	if err := parts[i].setPassed(commit); err != nil {
		return err
	}
	return os.WriteFile(passedFile, []byte(format(parts)), 0o644)
}

// format gives each job the commit of its part that is furthest behind.
func format(parts []part) string {
	var text strings.Builder
	text.WriteString(passedHeader)
	for len(parts) > 0 {
		job := parts[0].job
		own := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.job != job })
		parts = slices.DeleteFunc(parts, func(p part) bool { return p.job == job })
		oldest := slices.MinFunc(own, furthestFirst).passed
		fmt.Fprintf(&text, "%-14s %s", job, oldest)
		for _, p := range own {
			if p.passed != oldest {
				fmt.Fprintf(&text, " %s=%s", p.name, p.passed)
			}
		}
		text.WriteString("\n")
	}
	return text.String()
}
