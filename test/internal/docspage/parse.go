package docspage

import (
	"regexp"
	"slices"
	"strings"
)

// Block is a code block of a page: fenced, or indented by at least four spaces.
type Block struct {
	Language string // empty if it is indented
	Text     string
	Output   string // the block fenced as "output" that follows it in its section

	section string // the heading above it
	number  int    // its position on the page, from 1
}

// command is a line of a block, with its continuation lines, or a command in the text.
type command struct {
	section string
	text    string
	block   int
	inline  bool // in the text, not in a block
}

var (
	heading = regexp.MustCompile(`^#+ (.*)$`)
	fence   = regexp.MustCompile("^( *)```(\\w*)$")
	span    = regexp.MustCompile("`([^`]+)`")
	spaces  = regexp.MustCompile(`\s+`)
	// inText matches a command in the text: a program with arguments. kill, make, and
	// names without arguments do not count.
	inText = regexp.MustCompile(`^(keelson|etcdctl|etcdutl|systemctl|runuser|chown|aws|k3s|pg_dump|pg_restore|psql|sqlite3|curl) \S`)
)

// parser collects the blocks and commands of a page.
type parser struct {
	section  string
	prose    strings.Builder // since the last block or heading
	blocks   []Block
	commands []command
}

// parse returns the blocks of a text, except output and diagrams, and its commands: the lines of
// those blocks, and each command in the text once.
func parse(text string) ([]Block, []command) {
	var p parser
	for lines := strings.Split(text, "\n"); len(lines) > 0; {
		title, opening := heading.FindStringSubmatch(lines[0]), fence.FindStringSubmatch(lines[0])
		used := 1
		switch {
		case title != nil:
			p.endProse()
			p.section = title[1]
		case opening != nil:
			end := 1 + countWhile(lines[1:], func(line string) bool { return !fence.MatchString(line) })
			p.add(opening[2], lines[1:end], opening[1])
			used = min(end+1, len(lines))
		case isIndented(lines[0]):
			used = countWhile(lines, isIndented)
			p.add("", lines[:used], strings.TrimSuffix(lines[0], strings.TrimLeft(lines[0], " ")))
		default:
			p.prose.WriteString(lines[0] + "\n")
		}
		lines = lines[used:]
	}
	p.endProse()
	return p.blocks, p.commands
}

func isIndented(line string) bool { return strings.HasPrefix(line, "    ") }

func countWhile(lines []string, holds func(string) bool) (n int) {
	for n < len(lines) && holds(lines[n]) {
		n++
	}
	return n
}

func (p *parser) add(language string, lines []string, indent string) {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(strings.TrimPrefix(line, indent) + "\n")
	}
	switch language {
	case "mermaid":
	case "output":
		if last := len(p.blocks) - 1; last >= 0 && p.blocks[last].section == p.section && p.blocks[last].Output == "" {
			p.blocks[last].Output = text.String()
		}
	default:
		p.endProse()
		b := Block{Language: language, Text: text.String(), section: p.section, number: len(p.blocks) + 1}
		p.blocks = append(p.blocks, b)
		p.commands = append(p.commands, b.commands()...)
	}
}

func (p *parser) endProse() {
	for _, found := range span.FindAllStringSubmatch(p.prose.String(), -1) {
		c := command{section: p.section, text: spaces.ReplaceAllString(found[1], " "), inline: true}
		known := slices.ContainsFunc(p.commands, func(other command) bool { return other.text == c.text })
		if inText.MatchString(c.text) && !known {
			p.commands = append(p.commands, c)
		}
	}
	p.prose.Reset()
}

// commands returns the lines of the block, except comments.
func (b Block) commands() (all []command) {
	for line := range strings.Lines(strings.ReplaceAll(b.Text, "\\\n", "")) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			all = append(all, command{section: b.section, text: line, block: b.number})
		}
	}
	return all
}

// With returns the block with replacements, for a step that the page asks to repeat with other values.
func (b Block) With(oldNew ...string) Block {
	replacer := strings.NewReplacer(oldNew...)
	b.Text, b.Output = replacer.Replace(b.Text), replacer.Replace(b.Output)
	return b
}
