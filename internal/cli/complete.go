package cli

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// CompletionTimeout is how long a shell waits for a server.
const CompletionTimeout = time.Second

// plainWord matches stored text that no shell would expand.
var plainWord = regexp.MustCompile(`^\w[\w.:/@+-]*$`)

// Completer returns a completion that offers the words that find returns. It is silent, and find has CompletionTimeout.
// After a comma, it completes the next item of a list.
func Completer(find func(ctx context.Context, args []string, typed string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) (offered []cobra.Completion, _ cobra.ShellCompDirective) {
		cmd.SetErr(io.Discard)
		ctx, cancel := context.WithTimeout(cmd.Context(), CompletionTimeout)
		defer cancel()
		start := strings.LastIndex(typed, ",") + 1
		for _, word := range find(ctx, args, typed[start:]) {
			if strings.HasPrefix(word, typed[start:]) && plainWord.MatchString(word) {
				offered = append(offered, typed[:start]+word)
			}
		}
		slices.Sort(offered)
		return slices.Compact(offered), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteFlag completes the values of a flag, if cmd has it.
func CompleteFlag(cmd *cobra.Command, name string, find func(ctx context.Context, args []string, typed string) []string) {
	_ = cmd.RegisterFlagCompletionFunc(name, Completer(find))
}

// Offer is CompleteFlag for fixed values.
func Offer[T ~string](cmd *cobra.Command, name string, values ...T) {
	CompleteFlag(cmd, name, func(context.Context, []string, string) (words []string) {
		for _, value := range values {
			words = append(words, string(value))
		}
		return words
	})
}
