package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/config"
)

// This file has the flags that mean the same in every command. TestHabits in internal/cli/root says which commands need them.

// AddOutput adds -o, with json and further formats. format is empty for text.
func AddOutput(cmd *cobra.Command, format *string, more ...string) {
	formats := append([]string{"text", "json"}, more...)
	cmd.Flags().VarP(&outputValue{format, formats}, "output", "o", "`format`: "+english.WordSeries(formats, "or"))
	Offer(cmd, "output", formats...)
}

// AddWriteOut adds etcdctl's name for -o.
func AddWriteOut(cmd *cobra.Command) {
	value := cmd.Flags().Lookup("output").Value.(*outputValue)
	cmd.Flags().VarP(value, "write-out", "w", "etcdctl's name for the output `format`")
	Offer(cmd, "write-out", value.formats...)
}

type outputValue struct {
	format  *string
	formats []string
}

func (v *outputValue) String() string { return *v.format }
func (v *outputValue) Type() string   { return "string" }

func (v *outputValue) Set(text string) error {
	switch {
	case text == "" || text == "text":
		*v.format = ""
	case slices.Contains(v.formats, text):
		*v.format = text
	default:
		return fmt.Errorf("use %s", english.WordSeries(v.formats, "or"))
	}
	return nil
}

// PrintJSON prints a result as one document.
func PrintJSON(cmd *cobra.Command, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), printable.Lines(string(text)))
	}
	return err
}

// AddAlias adds a second name for a flag that takes a value.
func AddAlias(f *pflag.FlagSet, alias, name string) {
	noun, _ := pflag.UnquoteUsage(f.Lookup(name))
	f.Func(alias, "the same `"+noun+"` as --"+name, func(text string) error { return f.Set(name, text) })
}

// AddSince adds --since to a command that covers the changes after --at. As in log, the changes of that very second count.
func AddSince(cmd *cobra.Command) {
	f := cmd.Flags()
	since := f.String("since", "", "like --at, but also cover the changes at exactly this `time`, as log does")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !f.Changed("since") {
			return nil
		}
		if slices.ContainsFunc([]string{"at", "revision", "operation"}, f.Changed) {
			return config.Usagef("--since selects the changes by itself: remove --at, --revision or --operation")
		}
		t, err := ParseTimeFlag("--since", *since, time.Now())
		if err != nil {
			return err
		}
		f.Lookup("since").Changed = false // printed commands have --at in its place
		return f.Set("at", t.Add(-time.Second).Format(time.RFC3339))
	}
}

// FlagGroup is a heading in a command's help.
type FlagGroup string

// The groups of flags.
const (
	OwnFlags        FlagGroup = "Flags"
	ObjectFlags     FlagGroup = "Selecting objects"
	SourceFlags     FlagGroup = "Selecting the data"
	ConnectionFlags FlagGroup = "Connecting"
)

const groupAnnotation = "keelson-group"

// Add puts flags under the heading.
func (g FlagGroup) Add(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		_ = f.SetAnnotation(name, groupAnnotation, []string{string(g)}) // a command may lack some
	}
}

// GroupOf returns the heading of a flag.
func GroupOf(f *pflag.Flag) FlagGroup {
	if group := f.Annotations[groupAnnotation]; group != nil {
		return FlagGroup(group[0])
	}
	return OwnFlags
}
