package root

import (
	"fmt"
	"io"
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// helpWidth is the width of the narrowest usual terminal.
const helpWidth = 80

// setHelp makes the help of root and its commands fit a terminal. Programs that start etcd
// may search its help for a flag, so under that name the help is always complete.
func setHelp(root *cobra.Command, groups []config.Group, all *bool) {
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		text := commandHelp(cmd)
		if cmd == root {
			text = rootHelp(groups, *all || isEtcd())
		}
		_, _ = io.WriteString(cmd.OutOrStdout(), text) // cobra's help has no way to fail
	})
}

func rootHelp(groups []config.Group, all bool) string {
	text := longHelp + "\n\nUsage:\n  keelson [flags]     run the server\n  keelson COMMAND\n" + commands
	if !all {
		return text + commonFlags + "\nExample:\n" + firstExample + "\n" + shortFooter
	}
	var flags strings.Builder
	for _, g := range groups {
		flags.WriteString("\n" + g.Title + ":\n" + flagHelp(g.Flags))
	}
	return text + "\nExamples:\n" + examples + "\n" + flags.String() + footer
}

func commandHelp(cmd *cobra.Command) string {
	var b strings.Builder
	about := cmd.Long
	if about == "" {
		about = cmd.Short
	}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(about), "\n\n") {
		// Indented lines are laid out by hand.
		if strings.HasPrefix(paragraph, " ") || strings.Contains(paragraph, "\n ") {
			b.WriteString(paragraph + "\n\n")
		} else {
			b.WriteString(wrap("", "", paragraph) + "\n")
		}
	}
	b.WriteString("Usage:\n  " + cmd.UseLine() + "\n")
	if cmd.HasAvailableSubCommands() {
		b.WriteString("\nCommands:\n")
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				b.WriteString(wrap(fmt.Sprintf("  %-10s ", sub.Name()), strings.Repeat(" ", 13), sub.Short))
			}
		}
	}
	if cmd.HasExample() {
		b.WriteString("\nExamples:\n" + cmd.Example + "\n")
	}
	for _, group := range []cli.FlagGroup{cli.OwnFlags, cli.ObjectFlags, cli.SourceFlags, cli.ConnectionFlags} {
		var flags pflag.FlagSet
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if cli.GroupOf(f) == group {
				flags.AddFlag(f)
			}
		})
		if flags.HasAvailableFlags() {
			fmt.Fprintf(&b, "\n%s:\n%s", group, flagHelp(&flags))
		}
	}
	return b.String()
}

// flagHelp puts each description below its flag: beside the longest flag, pflag leaves it
// too little space.
func flagHelp(fs *pflag.FlagSet) string {
	var b strings.Builder
	for flag, description := range describe(fs) {
		b.WriteString("  " + flag + "\n" + wrap("        ", "        ", description))
	}
	return b.String()
}

// describe yields each visible flag, as in "--data-dir directory", and its description with
// the default.
func describe(fs *pflag.FlagSet) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for line := range strings.Lines(fs.FlagUsages()) {
			flag, description, _ := strings.Cut(strings.TrimSpace(line), "   ")
			flag = strings.TrimSuffix(flag, "[=true|false]") // pflag's notation for a switch
			if !yield(flag, strings.TrimSpace(description)) {
				return
			}
		}
	}
}

// wrap fills lines with the words of text. The first line begins with first, the others with indent.
func wrap(first, indent, text string) string {
	var b strings.Builder
	line, space := first, ""
	for word := range strings.FieldsSeq(text) {
		if space != "" && utf8.RuneCountInString(line+space+word) > helpWidth {
			b.WriteString(line + "\n")
			line, space = indent, ""
		}
		line, space = line+space+word, " "
	}
	return b.String() + line + "\n"
}
