// Site builds the manual's website with mdBook; make site runs it. It is not part of keelson.
//
// mdBook reads CommonMark, as GitHub does, so only the links of a page need changes. The navigation
// comes from the index, README.md. The build fails if the index lacks a page, or if a link is broken.
package main

import (
	"embed"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
)

//go:embed book
var config embed.FS

type options struct {
	docs, out, repository, mdbook, mermaid string
}

func main() {
	var o options
	flag.StringVar(&o.docs, "docs", "", "`directory` of the manual, in the root of the repository")
	flag.StringVar(&o.out, "out", "", "`directory` of the site, whose content is replaced")
	flag.StringVar(&o.repository, "repository", "", "`URL` of the repository on GitHub")
	flag.StringVar(&o.mdbook, "mdbook", "", "the `program` mdbook")
	flag.StringVar(&o.mermaid, "mermaid", "", "`directory` of the npm package @mermaid-js/tiny")
	flag.Parse()
	log.SetFlags(0)
	if err := build(o); err != nil {
		log.Fatal(err)
	}
}

func build(o options) error {
	work, err := os.MkdirTemp("", "keelson-site-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.CopyFS(work, config); err != nil {
		return err
	}
	book := filepath.Join(work, "book")
	if err := stage(filepath.Join(book, "src"), o); err != nil {
		return err
	}
	mdbook := exec.Command(o.mdbook, "build", "--dest-dir", o.out, book)
	mdbook.Env = append(os.Environ(), "MDBOOK_LOG=warn", "MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL="+o.repository)
	mdbook.Stderr = os.Stderr
	if err := mdbook.Run(); err != nil {
		return fmt.Errorf("mdbook: %w", err)
	}
	return checkLinks(os.DirFS(o.out))
}

// stage writes mdBook's sources: the manual with its links adapted, the navigation, and Mermaid with its licenses.
func stage(dir string, o options) error {
	docs := os.DirFS(o.docs)
	if err := os.CopyFS(dir, docs); err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(dir, "mermaid"), os.DirFS(o.mermaid)); err != nil {
		return fmt.Errorf("copy Mermaid from %s: %w", o.mermaid, err)
	}
	pages, err := readFiles(docs, ".md")
	if err != nil {
		return err
	}
	for name, text := range pages {
		text, err := adaptLinks(name, text, os.DirFS(filepath.Dir(o.docs)), o.repository)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	summary, err := navigation(pages)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "SUMMARY.md"), []byte(summary), 0o644)
}

// readFiles returns the content of all files with an extension, by path.
func readFiles(dir fs.FS, extension string) (map[string]string, error) {
	files := map[string]string{}
	err := fs.WalkDir(dir, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != extension {
			return err
		}
		text, err := fs.ReadFile(dir, name)
		files[name] = string(text)
		return err
	})
	return files, err
}
