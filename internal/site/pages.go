package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

const index = "README.md"

// fileLink matches the end of a Markdown link to a file: its path, and its anchor.
var fileLink = regexp.MustCompile(`\]\(([^)#:\s]+)(#[^)]*)?\)`)

// navigation returns mdBook's SUMMARY.md. It has the sections of the index, and each page under its own title, where
// a section first links to the whole page.
func navigation(pages map[string]string) (string, error) {
	var summary strings.Builder
	fmt.Fprintf(&summary, "[%s](%s)\n", title(pages[index]), index)
	left := maps.Clone(pages)
	delete(left, index)
	for _, section := range strings.Split(pages[index], "\n## ")[1:] {
		fmt.Fprintf(&summary, "\n# %s\n\n", title(section))
		for _, link := range fileLink.FindAllStringSubmatch(section, -1) {
			name, anchor := link[1], link[2]
			if text, ok := left[name]; ok && anchor == "" {
				fmt.Fprintf(&summary, "- [%s](%s)\n", title(text), name)
				delete(left, name)
			}
		}
	}
	if len(left) > 0 {
		return "", fmt.Errorf("add %s to a section of docs/%s", strings.Join(slices.Sorted(maps.Keys(left)), ", "), index)
	}
	return summary.String(), nil
}

func title(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return strings.TrimPrefix(line, "# ")
}

// adaptLinks points the links that leave the manual at the repository, whose files are in root.
// It also renames the index in links, because mdBook renames only the page itself.
func adaptLinks(page, text string, root fs.FS, repository string) (string, error) {
	var missing []error
	text = fileLink.ReplaceAllStringFunc(text, func(link string) string {
		parts := fileLink.FindStringSubmatch(link)
		target, anchor := parts[1], parts[2]
		if file, outside := strings.CutPrefix(path.Join(path.Dir(page), target), "../"); outside {
			if _, err := fs.Stat(root, file); err != nil {
				missing = append(missing, fmt.Errorf("%s links to %s: %w", page, target, err))
			}
			target = repository + "/blob/main/" + file
		} else if path.Base(target) == index {
			target = path.Join(path.Dir(target), "index.md")
		}
		return "](" + target + anchor + ")"
	})
	return text, errors.Join(missing...)
}
