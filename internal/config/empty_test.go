package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
)

// An unset shell variable makes the flag empty.
func TestEmptyFlagsWarn(t *testing.T) {
	for args, want := range map[string]int{
		"--continuous-backup=dir --backup-encrypt-to=":                       1,
		"--snapshot-schedule=@daily --snapshot-dir=dir --backup-encrypt-to=": 1,
		"--continuous-backup=dir":                                            0,
		"--datastore=":                                                       1,
		"--datastore=sqlite":                                                 0,
		"--backup-encrypt-to=":                                               0,
	} {
		c, err := parse(strings.Fields(args), nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Warnings) != want {
			t.Errorf("%s: the warnings are %q", args, c.Warnings)
		}
	}
}

func TestEmptyDatastoreVariableWarns(t *testing.T) {
	for arg, want := range map[string]int{"--name=a": 1, "--datastore=sqlite": 0} {
		c, err := parse([]string{arg}, []string{"KEELSON_DATASTORE="})
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Warnings) != want {
			t.Errorf("%s: the warnings are %q", arg, c.Warnings)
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
