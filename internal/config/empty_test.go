package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
)

// An unset shell variable makes the flag empty.
func TestEmptyFlagsAreRefused(t *testing.T) {
	for args, isRefused := range map[string]bool{
		"--continuous-backup=dir --backup-encrypt-to=":                       true,
		"--snapshot-schedule=@daily --snapshot-dir=dir --backup-encrypt-to=": true,
		"--continuous-backup=dir":                                            false,
		"--datastore=":                                                       true,
		"--datastore=sqlite":                                                 false,
		"--backup-encrypt-to=":                                               false,
	} {
		if c, err := parse(strings.Fields(args), nil); (err != nil) != isRefused || len(c.Warnings) > 0 {
			t.Errorf("%s: %v, and the warnings %q", args, err, c.Warnings)
		}
	}
}

func TestEmptyDatastoreVariableIsRefused(t *testing.T) {
	for arg, isRefused := range map[string]bool{"--name=a": true, "--datastore=sqlite": false} {
		if c, err := parse([]string{arg}, []string{"KEELSON_DATASTORE="}); (err != nil) != isRefused || len(c.Warnings) > 0 {
			t.Errorf("%s: %v, and the warnings %q", arg, err, c.Warnings)
		}
	}
}

func TestPrivateKeyAloneWarns(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte(key.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]int{"--name=a": 1, "--backup-encrypt-to=" + key.Recipient().String(): 0} {
		c, err := parse([]string{"--continuous-backup=dir", "--backup-identity-file=" + file, flag}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Warnings) != want {
			t.Errorf("%s: the warnings are %q", flag, c.Warnings)
		}
	}
}
