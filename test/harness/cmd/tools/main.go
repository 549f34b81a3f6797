// Command tools builds every program that the tests run into the cache, so that tests do
// not take longer the first time. With arguments, it builds only those programs. A full
// commit ID stands for the keelson of that commit.
package main

import (
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/keelson-io/keelson/test/harness"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	names := os.Args[1:]
	if len(names) == 0 {
		names = harness.ToolNames()
	}
	for _, name := range names {
		began := time.Now()
		path, err := build(name)
		if err != nil {
			return fmt.Errorf("building %s: %w", name, err)
		}
		if _, err := fmt.Fprintf(os.Stdout, "%s (%v)\n", path, time.Since(began).Round(time.Second)); err != nil {
			return err
		}
	}
	return nil
}

var commitID = regexp.MustCompile(`^[0-9a-f]{40}$`)

func build(name string) (string, error) {
	if commitID.MatchString(name) {
		return harness.BuildRelease(name)
	}
	return harness.BuildTool(name)
}
