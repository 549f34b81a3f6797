// Man writes the manual pages of keelson's commands into the directory that it is given.
package main

import (
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/cli/root"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("man: write the directory for the pages")
	}
	header := &doc.GenManHeader{Section: "1", Source: "keelson " + version.Version(), Manual: "keelson"}
	if seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		date := time.Unix(seconds, 0).UTC()
		header.Date = &date
	}
	root := root.New()
	escapeFlags(root)
	if err := doc.GenManTree(root, header, os.Args[1]); err != nil {
		log.Fatalf("man: %v", err)
	}
}

// escapeFlags keeps what flags say from being taken for Markdown, from which the pages are
// made: <data-dir> would be an element of HTML, and vanish.
func escapeFlags(c *cobra.Command) {
	escape := strings.NewReplacer("<", `\<`, "*", `\*`, "_", `\_`)
	c.Flags().VisitAll(func(f *pflag.Flag) {
		f.Usage = escape.Replace(f.Usage)
		f.DefValue = escape.Replace(f.DefValue)
	})
	for _, sub := range c.Commands() {
		escapeFlags(sub)
	}
}
