package config

import (
	"strings"

	"github.com/spf13/pflag"
)

// maxNameLength is longer than any flag. It bounds the time that Nearest takes.
const maxNameLength = 100

// Nearest returns the flag that name most likely misspells, or "". It prefers the smallest
// edit distance, and falls back to a prefix match, as for data-directory.
func Nearest(name string, fs *pflag.FlagSet) string {
	if len(name) > maxNameLength {
		return ""
	}
	best, bestDistance := "", max(2, len(name)/4)+1
	fs.VisitAll(func(f *pflag.Flag) {
		if d := editDistance(name, f.Name); d < bestDistance {
			best, bestDistance = f.Name, d
		}
	})
	if best != "" || len(name) < 4 {
		return best
	}
	fs.VisitAll(func(f *pflag.Flag) {
		if len(f.Name) > max(4, len(best)) && (strings.HasPrefix(name, f.Name) || strings.HasPrefix(f.Name, name)) {
			best = f.Name
		}
	})
	return best
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(replace, diagonal+1, row[j]+1)
		}
	}
	return row[len(b)]
}
