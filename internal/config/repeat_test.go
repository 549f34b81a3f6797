package config

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestRepeatedEncryptToKeepsEveryKey(t *testing.T) {
	for want, args := range map[string][]string{
		"a,b,c":     {"--backup-encrypt-to=a", "--backup-encrypt-to=b,c"},
		"/h/a,/h/b": {"--backup-encrypt-to=~/a", "--backup-encrypt-to=~/b"},
		"a":         {"--backup-encrypt-to=", "--backup-encrypt-to=a"},
		"":          {"--backup-encrypt-to=a", "--backup-encrypt-to="},
	} {
		c, fs := New(), pflag.NewFlagSet("", pflag.ContinueOnError)
		c.AddFlags(fs)
		if err := fs.Parse(args); err != nil {
			t.Fatal(err)
		}
		if err := c.Read(fs, []string{"HOME=/h"}); err != nil || c.Server.Backup.EncryptTo != want {
			t.Errorf("%q: got %q, %v; want %q", args, c.Server.Backup.EncryptTo, err, want)
		}
	}
}
