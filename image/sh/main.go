// Sh stands in for the shell of kine's image. Kamaji's init container runs
//
//	sh -c 'cp /kine/*.* /certs && chmod -R 600 /certs/*.*'
//
// and this program does just that much: cp and chmod of files, patterns, and &&. It refuses
// everything else, so the image needs no shell from a distribution.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

var (
	errUnsupported = errors.New("this is not a shell: it runs only -c 'cp FILES DIRECTORY && chmod [-R] OCTAL FILES'")
	plainWord      = regexp.MustCompile(`^[\w./*][\w./*-]*$`)
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 || os.Args[1] != "-c" {
		log.Fatalf("sh: %v", errUnsupported)
	}
	for command := range strings.SplitSeq(os.Args[2], "&&") {
		if err := run(strings.Fields(command)); err != nil {
			log.Fatalf("sh: %s: %v", strings.TrimSpace(command), err)
		}
	}
}

func run(words []string) error {
	if len(words) > 1 && words[0] == "chmod" && words[1] == "-R" { // each refuses directories
		words = append(words[:1], words[2:]...)
	}
	for _, word := range words {
		if !plainWord.MatchString(word) {
			return errUnsupported
		}
	}
	last := len(words) - 1
	if last >= 2 && words[0] == "cp" {
		return each(words[1:last], func(file string, mode fs.FileMode) error {
			content, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(words[last], filepath.Base(file)), content, mode)
		})
	}
	if last >= 2 && words[0] == "chmod" {
		if mode, err := strconv.ParseUint(words[1], 8, 9); err == nil {
			return each(words[2:], func(file string, _ fs.FileMode) error { return os.Chmod(file, fs.FileMode(mode)) })
		}
	}
	return errUnsupported
}

// each calls fn for the files that match. As in a shell, * does not match a leading dot: the
// volume of a Secret has a directory named ..data.
func each(patterns []string, fn func(file string, mode fs.FileMode) error) error {
	for _, pattern := range patterns {
		files, err := filepath.Glob(pattern)
		if err != nil {
			return err
		}
		found := false
		for _, file := range files {
			if filepath.Base(file)[0] == '.' && filepath.Base(pattern)[0] != '.' {
				continue
			}
			found = true
			info, err := os.Stat(file)
			if err == nil && info.IsDir() {
				err = fmt.Errorf("%s is a directory", file)
			}
			if err == nil {
				err = fn(file, info.Mode().Perm())
			}
			if err != nil {
				return err
			}
		}
		if !found {
			return fmt.Errorf("no file matches %s", pattern)
		}
	}
	return nil
}
