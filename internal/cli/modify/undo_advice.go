package modify

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// undoCommands writes the commands of a plan's advice for a shell.
type undoCommands struct {
	again   string // repeats this undo
	flags   string // make another undo use the same store and revision
	until   string // makes it leave the changes that follow this plan
	yes     string // the flag, if this undo has it
	cluster string // the flags that select the API server, for both keelson and kubectl
}

const untilFlag = "until-revision"

// newUndoCommands bounds the commands at the plan's last revision, so that they leave the rescue work that follows it.
func newUndoCommands(plan *undo.Plan, again, flags string) undoCommands {
	c := undoCommands{again: again, flags: flags, until: fmt.Sprintf(" --%s=%d", untilFlag, plan.Until)}
	if plan.Operation == nil { // an operation has its own end
		c.again += c.until
	}
	return c
}

func (c undoCommands) nextSteps(all []decide.Advice) string {
	return section("Next steps:", c.script(all))
}

// options is script for commands that must ask again, because they can destroy data.
func (c undoCommands) options(all []decide.Advice) []string {
	c.yes = ""
	return c.script(all)
}

// script returns the advice as commands with comments.
func (c undoCommands) script(all []decide.Advice) []string {
	var lines, afterwards []string
	for _, a := range all {
		lines = slices.Concat(lines, []string{"# " + a.Why + "."}, c.format(a.Commands), c.format(a.Finally))
		afterwards = append(afterwards, c.format(a.Afterwards)...)
	}
	if slices.ContainsFunc(all, func(a decide.Advice) bool { return a.Again }) {
		lines = slices.Concat(lines, []string{"# Then repeat the undo.", c.again}, afterwards)
	}
	return lines
}

func (c undoCommands) format(commands []decide.Command) (lines []string) {
	for _, command := range commands {
		if command.Kubectl != nil {
			lines = append(lines, "kubectl"+c.cluster+shellquote.Words(command.Kubectl...))
			continue
		}
		line := "keelson undo" + shellquote.Words(command.Objects...)
		if command.Namespace != "" {
			line += shellquote.Words("-n", command.Namespace)
		}
		if command.Include != "" {
			line += " --include=" + string(command.Include)
		}
		line += c.cluster + c.flags + c.yes
		if !command.Unbounded {
			line += c.until
		}
		lines = append(lines, line)
	}
	return lines
}

// clusterFlags returns the flags with which a command has selected the API server.
func clusterFlags(cmd *cobra.Command) (flags string) {
	for _, name := range []string{"kubeconfig", "context"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed {
			flags += " --" + name + "=" + shellquote.Word(flag.Value.String())
		}
	}
	return flags
}
