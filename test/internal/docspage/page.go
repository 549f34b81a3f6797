// Package docspage runs the commands of the documentation. A test reads a page, and takes its
// commands in order. A command that no test takes is an error.
//
// A procedure for the package runs unchanged on the hosts of a Site, which have systemd and the
// package's files. What it prints must match the block fenced as "output" that follows it:
//
//	next := docspage.Open(t, "docs/restore.md").Steps(t, "Restore a server")
//	cp1 := docspage.NewSite(t).Host("cp1", "10.0.0.1")
//	cp1.Do(next())
//
// Other commands need no root, and run on a Machine, which is a directory:
//
//	m := docspage.NewMachine(t, []string{"etcdctl"}, "10.0.0.1", address)
//	m.Run(page.Take(t, "Grow from one node", "etcdctl member list"))
//
// Text that must differ there (host names, paths, omissions) is in the machine's table. A command
// with other such text fails.
package docspage

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// Page is a page of the documentation.
type Page struct {
	name   string
	blocks []Block

	mu sync.Mutex
	// Guarded by mu.
	left  []command // not taken yet
	taken []command
}

// Open reads a page, or only the given sections. The test must take all commands there
// before it ends. A command in the text may just name one that the test has taken.
func Open(t testing.TB, name string, sections ...string) *Page {
	t.Helper()
	blocks, all := parse(Read(t, name))
	p := &Page{name: name, blocks: blocks}
	for _, c := range all {
		if len(sections) == 0 || slices.Contains(sections, c.section) {
			p.left = append(p.left, c)
		}
	}
	if len(p.left) == 0 {
		t.Fatalf("%s has no commands in %q", name, sections)
	}
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, c := range p.left {
			named := c.inline && slices.ContainsFunc(p.taken, func(taken command) bool { return strings.Contains(taken.text, c.text) })
			if !named && !t.Failed() && !t.Skipped() { // without root, NewSite skips after the page is open
				t.Errorf("%s, %q: nothing runs %q", name, c.section, c.text)
			}
		}
	})
	return p
}

// Command returns one command of a page whose other commands another test runs.
func Command(t testing.TB, name, section, prefix string) string {
	t.Helper()
	_, all := parse(Read(t, name))
	return (&Page{name: name, left: all}).Take(t, section, prefix)
}

// Commands returns the commands of a text: first those in its blocks, then the others.
func Commands(text string) (blocks, inline []string) {
	_, all := parse(text)
	for _, c := range all {
		if c.inline {
			inline = append(inline, c.text)
		} else {
			blocks = append(blocks, c.text)
		}
	}
	return blocks, inline
}

// Read returns the text of a page.
func Read(t testing.TB, name string) string {
	t.Helper()
	root, err := harness.Root()
	check(t, err)
	text, err := os.ReadFile(filepath.Join(root, name))
	check(t, err)
	return string(text)
}

// Take returns the first command of a section that begins with prefix and was not taken
// yet. An empty section stands for the whole page.
func (p *Page) Take(t testing.TB, section, prefix string) string {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, c := range p.left {
		if (section == "" || c.section == section) && strings.HasPrefix(c.text, prefix) {
			p.left, p.taken = slices.Delete(p.left, i, i+1), append(p.taken, c)
			return c.text
		}
	}
	t.Fatalf("%s has no (other) command %q in %q", p.name, prefix, section)
	return ""
}

// Steps returns a function that takes the next block of a section.
func (p *Page) Steps(t testing.TB, section string) (next func() Block) {
	return func() Block {
		t.Helper()
		return p.takeBlock(t, func(b Block) bool { return b.section == section }, section)
	}
}

// File takes the next file of a section, which is a fenced block with a language, and
// returns it.
func (p *Page) File(t testing.TB, section string) string {
	t.Helper()
	return p.takeBlock(t, func(b Block) bool { return b.section == section && b.Language != "" }, section).Text
}

// takeBlock takes the first wanted block of which no command was taken yet.
func (p *Page) takeBlock(t testing.TB, wanted func(Block) bool, section string) Block {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.blocks {
		commands := b.commands()
		isLeft := !slices.ContainsFunc(commands, func(c command) bool { return !slices.Contains(p.left, c) })
		if wanted(b) && isLeft && len(commands) > 0 {
			p.left = slices.DeleteFunc(p.left, func(c command) bool { return c.block == b.number })
			p.taken = append(p.taken, commands...)
			return b
		}
	}
	t.Fatalf("%s has no (other) block in %q", p.name, section)
	return Block{}
}

// Leave takes commands of a section that no test can run. prefixes are their beginnings.
func (p *Page) Leave(t testing.TB, reason, section string, prefixes ...string) {
	t.Helper()
	for _, prefix := range prefixes {
		t.Logf("%s: not run, since %s: %s", p.name, reason, p.Take(t, section, prefix))
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
