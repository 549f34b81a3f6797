package archive

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// gapNote records a gap. Everything is in the blob's name, which older releases ignore. It is stored
// before the segment that crosses the gap, and counts only while that segment is readable.
type gapNote struct {
	pack.Gap
	number int64 // of that segment
}

const gapFormat = "gap-%x-%x-%x-%x-%x"

func (g gapNote) name() string {
	return fmt.Sprintf(gapFormat, g.number, g.After, g.Until, g.Began, g.Ended)
}

func parseGap(name string) (g gapNote, ok bool) {
	_, err := fmt.Sscanf(name, gapFormat, &g.number, &g.After, &g.Until, &g.Began, &g.Ended)
	return g, err == nil && g.name() == name
}

// gapsOf returns the gaps that a chain crosses, in order. Several servers may have recorded the same one.
func (c contents) gapsOf(chain []segment) (gaps []pack.Gap) {
	for _, g := range c.gaps {
		if len(chain) > 0 && chain[0].firstNumber() <= g.number && g.number <= chain[len(chain)-1].number {
			gaps = append(gaps, g.Gap)
		}
	}
	slices.SortFunc(gaps, func(a, b pack.Gap) int { return cmp.Or(cmp.Compare(a.Until, b.Until), cmp.Compare(a.Ended, b.Ended)) })
	return slices.CompactFunc(gaps, func(a, b pack.Gap) bool { return a.Until == b.Until })
}

// gapNames returns the names of the notes for the segments up to a number.
func (c contents) gapNames(through int64) (names []string) {
	for _, g := range c.gaps {
		if g.number <= through {
			names = append(names, g.name())
		}
	}
	return names
}

func (a *Archive) addJumps(gaps []pack.Gap) {
	a.mu.Lock()
	defer a.unlock()
	for _, g := range gaps {
		if !slices.Contains(a.jumps, g) {
			a.jumps = append(a.jumps, g)
		}
	}
}

// crosses returns the notes for the gaps that end within s.
func (s segment) crosses(gaps []pack.Gap) (notes []gapNote) {
	for _, g := range gaps {
		if s.after < g.Until && g.Until <= s.through {
			notes = append(notes, gapNote{g, s.number})
		}
	}
	return notes
}

// Gaps returns the gaps after Oldest, in order.
func (v *View) Gaps() []pack.Gap {
	return slices.DeleteFunc(slices.Clone(v.gaps), func(g pack.Gap) bool { return g.Until > v.compacted })
}
