package userpath

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"
)

func TestExpandRepeatedFlag(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	from := fs.StringArray("from", nil, "")
	if err := fs.Parse([]string{"--from=~/a,b", "--from=postgres://u:$HOME@h/d", "--from=$HOME/c"}); err != nil {
		t.Fatal(err)
	}
	_, err := ExpandFlags(fs, []string{"HOME=/h"})
	if want := []string{"/h/a,b", "postgres://u:$HOME@h/d", "/h/c"}; err != nil || !slices.Equal(*from, want) {
		t.Errorf("got %q, %v; want %q", *from, err, want)
	}
}
