package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// printInputs completes the key of Go's test cache. Go notices the code that a test links, and the files of its own module that the
// test's process opens. It misses what a child process reads, files of other modules, programs, and variables that are read before
// the first test starts.
func printInputs(out io.Writer, module string) error {
	digest := sha256.New()
	fmt.Fprintln(digest, os.Geteuid()) // some tests need root
	if err := describeFiles(digest, module); err != nil {
		return err
	}
	places := filepath.SplitList(os.Getenv("PATH"))
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		if strings.HasPrefix(variable, "KEELSON_") || strings.HasPrefix(variable, "RAPID_") {
			fmt.Fprintln(digest, variable)
			_, value, _ := strings.Cut(variable, "=")
			places = append(places, value)
		}
	}
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is valid
	for _, place := range append(places, postgres...) {
		describePrograms(digest, place)
	}
	_, err := fmt.Fprintf(out, "%x\n", digest.Sum(nil)[:12])
	return err
}

func describeFiles(w io.Writer, module string) error {
	names, err := git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00")) {
		if !isInput(name, module) {
			continue
		}
		if info, err := os.Stat(name); err != nil || info.IsDir() { // git also lists deleted files, and links to directories
			continue
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%s %x\n", name, sha256.Sum256(content))
	}
	return nil
}

// isInput reports whether a change of a file repeats all tests of a module. That holds for every file, except those which change
// daily and which tests open themselves, so that Go repeats only their readers.
func isInput(name, module string) bool {
	dir, file := filepath.Split(name)
	inModule := module == "." || strings.HasPrefix(name, module+"/")
	switch {
	case name == passedFile, name == jobsFile:
		return false
	case module == "." && (strings.HasPrefix(name, "test/") || strings.HasPrefix(name, "bench/")): // it runs nothing of those modules
		return false
	case strings.Contains("/"+dir, "/testdata/"):
		isTranscript := filepath.Ext(file) == ".txt" && startsUpper(name[strings.LastIndex(name, "testdata/")+len("testdata/"):])
		return !isTranscript
	case filepath.Ext(file) == ".md":
		return !inModule
	}
	return filepath.Ext(file) != ".go"
}

// startsUpper tells the name of a transcript, which is that of its test, from other fixtures.
func startsUpper(name string) bool { return name[0] >= 'A' && name[0] <= 'Z' }

// describePrograms describes a program, or those in a directory. Any other text has none.
func describePrograms(w io.Writer, place string) {
	paths := []string{place}
	entries, _ := os.ReadDir(place)
	for _, entry := range entries {
		paths = append(paths, filepath.Join(place, entry.Name()))
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			fmt.Fprintln(w, path, info.Size(), info.ModTime().UnixNano())
		}
	}
}
