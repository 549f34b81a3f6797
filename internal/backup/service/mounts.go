package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

var (
	fstabEntry = regexp.MustCompile(`(?m)^[ \t]*[^#\s]\S*[ \t]+(/\S+)`)
	unitEntry  = regexp.MustCompile(`(?m)^[ \t]*Where[ \t]*=[ \t]*(/.*\S)`)
	mountEntry = regexp.MustCompile(`(?m)^\S+ \S+ \S+ (\S+) (\S+)`) // the mounted directory, and the mount point

	localEntry = regexp.MustCompile(`^[ \t]*(/dev/|(PART)?(UUID|LABEL)=)`)
	localUnit  = regexp.MustCompile(`(?m)^[ \t]*What[ \t]*=[ \t]*(/dev/|(PART)?(UUID|LABEL)=)`)
)

// errDiskAbsent marks the error of checkMounted if the mount is a local disk, and so no share that will come back.
const errDiskAbsent advice.Code = "disk-not-mounted"

// CheckLocation fails if a backup location would look empty although it may not be: it is not mounted, or cannot be examined.
func CheckLocation(location string) error {
	if objstore.IsS3(location) {
		return nil
	}
	if err := checkMounted("/", absolute(location)); err != nil {
		return err
	}
	if _, err := os.Stat(location); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// checkMounted fails if path is below an absent mount that fstab or a systemd unit configures. Such a
// location looks empty. root is / except in tests.
func checkMounted(root, path string) error {
	if !filepath.IsAbs(path) { // a bucket, or no directory
		return nil
	}
	for pattern, entry := range map[string]*regexp.Regexp{
		"etc/fstab": fstabEntry, "etc/systemd/system/*.mount": unitEntry, "etc/systemd/system/*/*.mount": unitEntry, "run/systemd/system/*.mount": unitEntry,
	} {
		files, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, file := range files {
			for _, m := range entries(file, entry) {
				if point := realPath(unescape(m[1])); strings.HasPrefix(realPath(path)+"/", point+"/") && !mounted(root, point) {
					err := fmt.Errorf("%s is on %s, which is not mounted: mount it, or remove it from %s", path, point, file)
					if localEntry.MatchString(m[0]) || len(entries(file, localUnit)) > 0 {
						return advice.Tag(err, errDiskAbsent)
					}
					return err
				}
			}
		}
	}
	return nil
}

// mounted ignores a directory that is bound onto itself, as systemd does for a service's writable paths.
func mounted(root, point string) bool {
	return lineage.IsMount(point) || slices.ContainsFunc(entries(filepath.Join(root, "proc/self/mountinfo"), mountEntry), func(m []string) bool {
		return unescape(m[2]) == point && !strings.HasSuffix(m[2], m[1])
	})
}

func entries(file string, entry *regexp.Regexp) [][]string {
	text, _ := os.ReadFile(file) // containers and other systems have none
	return entry.FindAllStringSubmatch(string(text), -1)
}

func unescape(path string) string { return filepath.Clean(strings.ReplaceAll(path, `\040`, " ")) }
