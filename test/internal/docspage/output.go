package docspage

import (
	"regexp"
	"strings"
)

var (
	// version matches the lag and the version in a row of the status.
	version  = regexp.MustCompile(`\b(leader|follower|lessor|instance|single) up \S+ \S+`)
	elected  = regexp.MustCompile(`\b(leader|follower)\b|\S+ expires leases`)
	quantity = regexp.MustCompile(`\b(\d{4}-[\d-]+T[\d:]+Z|[0-9a-f]{7,}|\d[\d.]*( ?([kKMGT]?i?B|m?s|min|seconds?|minutes?|days?|keys?))?)\b`)
)

// invariant removes the layout from an output, and what differs between runs: versions, the winner of an election, times, IDs and
// numbers.
func invariant(out string) string {
	out = strings.Join(strings.Fields(out), " ")
	out = version.ReplaceAllString(out, "$1 up")
	out = elected.ReplaceAllString(out, "N")
	return strings.ReplaceAll(quantity.ReplaceAllString(out, "N"), " ", "")
}

// Shows reports whether out is what the page shows for the block. On the page, "…" stands for any text.
func (b Block) Shows(out string) bool {
	if b.Output == "" {
		return true
	}
	var parts []string
	for part := range strings.SplitSeq(b.Output, "…") {
		parts = append(parts, regexp.QuoteMeta(invariant(part)))
	}
	return regexp.MustCompile("^" + strings.Join(parts, ".*") + "$").MatchString(invariant(out))
}
