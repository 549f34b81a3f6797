package docspage

import (
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	page := strings.ReplaceAll(`# Title

1. Run 'keelson status', and then:

       keelson restore \
         --yes

   '''output
   Restored.
   '''

2. Set this:

   '''yaml
   # a comment
   name: a
   '''

## Other

'''output
no command prints this
'''
`, "'", "`")
	blocks, _ := parse(page)
	want := []Block{
		{Text: "keelson restore \\\n  --yes\n", Output: "Restored.\n", section: "Title", number: 1},
		{Language: "yaml", Text: "# a comment\nname: a\n", section: "Title", number: 2},
	}
	if !slices.Equal(blocks, want) {
		t.Errorf("the blocks are %+v", blocks)
	}
	inBlocks, inline := Commands(page)
	if !slices.Equal(inBlocks, []string{"keelson restore   --yes", "name: a"}) || !slices.Equal(inline, []string{"keelson status"}) {
		t.Errorf("the commands are %q and %q", inBlocks, inline)
	}
}

func TestShows(t *testing.T) {
	b := Block{Output: "cp1  leader  up  0  v0.1.0  20.0 KiB\n…\nAll is\nwell.\n"}
	for out, want := range map[string]bool{
		"cp1 follower up 3 827c93b6 1.5 GiB\nAlarms: none\nAll is well.": true,
		"cp1 voter down - - -\nAll is well.":                             false,
		"cp1 leader up 0 v0.1.0 20.0 KiB\n1 problem found.":              false,
		"cp1 leader up 0 v0.1.0 20.0 KiB\nAll is well.\nerror":           false,
	} {
		if b.Shows(out) != want {
			t.Errorf("Shows(%q) is not %v", out, want)
		}
	}
}
