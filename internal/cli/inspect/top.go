package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/printable"
)

const topHelp = `Top shows storage usage by resource and namespace: the number and size of
objects, and of old versions that the next compaction can free. The retained history is not
counted. With --writes it shows how much each program has written since the last
compaction, or the start of the retained history. Kubernetes does not record who deletes an
object, so deletions appear under "unknown".`

const topExamples = `  keelson top
  keelson top --from=backup.db --show=0
  keelson top --writes`

func newTop(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "top",
		Short:   "Show storage usage, and how much each program writes",
		Long:    topHelp,
		Example: topExamples,
		Args:    cli.NoArgs,
	}
	flags := addSourceFlags(cmd)
	writes := cmd.Flags().Bool("writes", false, "show how much each program has written since the last compaction, or the start of the retained history")
	show := cmd.Flags().Int("show", 20, "number of lines to print; 0 prints all")
	cmd.RunE = readOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		if *show < 0 {
			return config.Usagef("--show=%d: use 0 for all lines", *show)
		}
		flags.storedOnly = !*writes
		all, err := flags.open(ctx, cmd, environ, false)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		if *writes {
			return all.topWrites(ctx, cmd, *show)
		}
		return all.topSizes(ctx, cmd, *show)
	})
	return cmd
}

// group is a line of top: a resource, or a prefix of keys, in a namespace.
type group struct{ resource, namespace string }

func (e *entry) group() group {
	name := e.resource.Name
	switch {
	case name == "":
		parts := strings.SplitAfterN(e.key, "/", 4)
		if name = strings.Join(parts[:len(parts)-1], ""); name == "" {
			name = "keys without /"
		}
	case e.resource.Group != "":
		name += "." + e.resource.Group
	}
	return group{name, e.namespace}
}

// usage is a number of items and their size.
type usage struct{ n, bytes int64 }

func (a *usage) add(n, bytes int64) { a.n, a.bytes = a.n+n, a.bytes+bytes }

// topSizes prints what fills the store. It keeps only a hash and a size of each key in
// memory.
func (o *objectReader) topSizes(ctx context.Context, cmd *cobra.Command, show int) error {
	type sums struct{ live, old usage }
	groups, total := make(map[group]*sums), sums{}
	live, seed := make(map[uint64]int64), maphash.MakeSeed()
	err := o.Versions(ctx, past.In(past.Prefix("")), func(v *past.Version) error {
		in := o.parseKey(v).group()
		if groups[in] == nil {
			groups[in] = &sums{}
		}
		key, size := maphash.Bytes(seed, v.Key), int64(len(v.Key)+len(v.Value))
		for _, s := range []*sums{groups[in], &total} {
			if before, ok := live[key]; ok {
				s.live.add(-1, -before)
				s.old.add(1, before)
			}
			if v.Deleted {
				s.old.add(1, size)
			} else {
				s.live.add(1, size)
			}
		}
		if live[key] = size; v.Deleted {
			delete(live, key)
		}
		return nil
	})
	if err != nil {
		return err
	}
	out := newColumns(cmd.OutOrStdout())
	fmt.Fprintln(out, "RESOURCE\tNAMESPACE\tOBJECTS\tSIZE\tOLD VERSIONS\tTHEIR SIZE")
	line := func(resource, namespace string, s *sums) {
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\t%d\t%s\n", escape(resource), escape(namespace), s.live.n, printable.Bytes(s.live.bytes), s.old.n, printable.Bytes(s.old.bytes))
	}
	largest := slices.SortedFunc(maps.Keys(groups), func(a, b group) int {
		x, y := groups[a], groups[b]
		return cmp.Or(cmp.Compare(y.live.bytes+y.old.bytes, x.live.bytes+x.old.bytes), cmp.Compare(a.resource, b.resource), cmp.Compare(a.namespace, b.namespace))
	})
	for i, g := range largest {
		if show > 0 && i == show {
			rest := sums{}
			for _, g := range largest[i:] {
				rest.live.add(groups[g].live.n, groups[g].live.bytes)
				rest.old.add(groups[g].old.n, groups[g].old.bytes)
			}
			line(fmt.Sprintf("… %d more", len(largest)-i), "", &rest)
			break
		}
		line(g.resource, g.namespace, groups[g])
	}
	line("all", "", &total)
	return out.Flush()
}

// topWrites prints which program has written how much since the last compaction.
func (o *objectReader) topWrites(ctx context.Context, cmd *cobra.Command, show int) error {
	type writer struct{ by, resource string }
	writers, total := make(map[writer]*usage), usage{}
	var first, last time.Time
	_, compacted := o.Revisions()
	managers := o.newManagerHistory()
	err := o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true}, func(v *past.Version) error {
		if v.Revision <= compacted {
			return nil // it may have been written at any time
		}
		e := managers.parse(v)
		c := o.changeOf(e)
		if !c.At.IsZero() && (first.IsZero() || c.At.Before(first)) {
			first = c.At
		}
		if c.At.After(last) {
			last = c.At
		}
		by := writer{cmp.Or(strings.Join(c.By, ","), unknown), e.group().resource}
		if writers[by] == nil {
			writers[by] = &usage{}
		}
		writers[by].add(1, int64(len(v.Key)+len(v.Value)))
		total.add(1, int64(len(v.Key)+len(v.Value)))
		return nil
	})
	if err != nil {
		return err
	}
	newest, _ := o.Revisions()
	period := "their times are unknown"
	if !first.IsZero() {
		period = fmt.Sprintf("%s until %s, %v", formatTime(first), formatTime(last), last.Sub(first))
	}
	if oldest := max(compacted, 1) + 1; oldest <= newest {
		cli.Printf(cmd, "revisions %d to %d: %s", oldest, newest, period)
	} else {
		cli.Printf(cmd, "no writes after revision %d, where the history begins", newest)
	}
	out := newColumns(cmd.OutOrStdout())
	fmt.Fprintln(out, "BY\tRESOURCE\tWRITES\tBYTES")
	most := slices.SortedFunc(maps.Keys(writers), func(a, b writer) int {
		return cmp.Or(cmp.Compare(writers[b].bytes, writers[a].bytes), cmp.Compare(a.by, b.by), cmp.Compare(a.resource, b.resource))
	})
	for i, w := range most {
		if show > 0 && i == show {
			rest := usage{}
			for _, w := range most[i:] {
				rest.add(writers[w].n, writers[w].bytes)
			}
			fmt.Fprintf(out, "… %d more\t\t%d\t%s\n", len(most)-i, rest.n, printable.Bytes(rest.bytes))
			break
		}
		fmt.Fprintf(out, "%s\t%s\t%d\t%s\n", escape(w.by), escape(w.resource), writers[w].n, printable.Bytes(writers[w].bytes))
	}
	fmt.Fprintf(out, "all\t\t%d\t%s\n", total.n, printable.Bytes(total.bytes))
	return out.Flush()
}
