package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rivo/uniseg"
	"golang.org/x/term"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// Color is an ANSI color code. The zero value is the terminal's default.
type Color string

// The colors.
const (
	Bold    Color = "1"
	Red     Color = "31"
	BoldRed Color = "1;31"
	Green   Color = "32"
	Yellow  Color = "33"
	Cyan    Color = "36"
)

// Paint prints a text, in color if w is a Terminal whose user wants colors.
func Paint(w io.Writer, environ []string, color Color, text string) {
	plain := slices.ContainsFunc(environ, func(v string) bool { return v == "TERM=dumb" || strings.HasPrefix(v, "NO_COLOR=") && v != "NO_COLOR=" })
	if t, ok := w.(*Terminal); ok && color != "" && text != "" && !plain {
		_, _ = io.WriteString(t.out, "\x1b["+string(color)+"m")
		defer func() { _, _ = io.WriteString(t.out, "\x1b[0m") }()
	}
	_, _ = io.WriteString(w, text)
}

// Columns returns the width of a Terminal, and 120 for any other writer.
func Columns(w io.Writer) int {
	if t, ok := w.(*Terminal); ok {
		w = t.out
	}
	if file, ok := w.(*os.File); ok {
		if columns, _, err := term.GetSize(int(file.Fd())); err == nil && columns > 0 {
			return columns
		}
	}
	return 120
}

// Width returns how many columns a text takes.
func Width(text string) int { return uniseg.StringWidth(text) }

// Truncate cuts a text that is wider than columns.
func Truncate(text string, columns int) string {
	if Width(text) <= columns {
		return text
	}
	for i, r := range text {
		if columns -= Width(string(r)); columns < 1 {
			return text[:i] + "…"
		}
	}
	return text
}

// Abbreviate shortens a user's name. It drops the issuer of an OIDC name first, which all users share, and then the middle.
func Abbreviate(name string, columns int) string {
	if issuer := strings.LastIndexAny(name, "#|"); Width(name) > columns && issuer >= 0 {
		name = "…" + name[issuer:]
	}
	if Width(name) <= columns {
		return name
	}
	start, end := Truncate(name, columns/2), []rune(name)
	for len(end) > 0 && Width(start+string(end)) > columns {
		end = end[1:]
	}
	return start + string(end)
}

// Clock formats a time in the zone of now, with the date unless that is the same.
func Clock(at, now time.Time) string {
	return strings.TrimPrefix(at.In(now.Location()).Format(time.DateTime), now.Format(time.DateOnly+" "))
}

// NewTable aligns tab-separated cells as kubectl does.
// NewTable aligns cells that end with a tab, like kubectl.
func NewTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 8, 3, ' ', 0) }

// PrintJSONLines prints each item as one line of JSON.
func PrintJSONLines[T any](w io.Writer, lines []T) error {
	for _, line := range lines {
		text, err := json.Marshal(line)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w, printable.Line(string(text))); err != nil {
			return err
		}
	}
	return nil
}
