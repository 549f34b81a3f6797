package query

import (
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
)

const logGap = "gap"

// GapLines are the lines for the gaps of a history that a log has not printed yet.
type GapLines []*LogLine

// Collect makes a read of s add the gaps within its period.
func (gaps *GapLines) Collect(s *past.Selection) {
	*gaps = nil
	s.Gap = func(g past.Gap) {
		if g.Ended.Before(s.Since.Truncate(time.Second)) || !s.Until.IsZero() && g.Began.After(s.Until) {
			return
		}
		line := &LogLine{Revision: g.Until, Since: g.After, Until: FormatTime(g.Ended), Change: logGap}
		if !g.Began.IsZero() {
			line.After = FormatTime(g.Began)
		}
		*gaps = append(*gaps, line)
	}
}

// Before removes and returns the gaps that begin before a revision.
func (gaps *GapLines) Before(revision int64) (lines []*LogLine) {
	for len(*gaps) > 0 && (*gaps)[0].Since < revision {
		lines, *gaps = append(lines, (*gaps)[0]), (*gaps)[1:]
	}
	return lines
}

func (l *LogLine) gapCells() []string {
	return []string{fmt.Sprintf("%d-%d", l.Since+1, l.Revision), l.when(), "-", "-", "gap: any writes in this span were lost or discarded"}
}
