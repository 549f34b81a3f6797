package config

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestSelectionsAreRefused: a warning is not enough for a setting that selects data, a backup, an address or a CA.
func TestSelectionsAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	all := profiles(t)
	for name := range strings.FieldsSeq(`data-dir datastore name preset witness token-file join initial-cluster initial-cluster-state
		snapshot-dir snapshot-schedule continuous-backup backup-encrypt-to backup-identity-file machine-name snapshot-s3-endpoint
		snapshot-s3-env-file listen-client-urls listen-client-http-urls listen-metrics-urls listen-peer-urls advertise-client-urls
		initial-advertise-peer-urls trusted-ca-file peer-trusted-ca-file snapshot-s3-ca-file`) {
		p := profile{}
		for _, candidate := range all {
			if candidate[name] != "" && len(p) == 0 {
				p = candidate
			}
		}
		if name == "name" {
			p = nil
		}
		for _, from := range sources(t) {
			for _, text := range []string{"", "None", "null", "<no value>", "${VAR}", "{{ var }}"} {
				if got, ok := from.load(p, name, text, (*Config).Read); ok && !errors.Is(got.err, ErrUsage) {
					t.Errorf("%s from %s accepts %q", name, from.name, text)
				}
			}
		}
	}
	for _, from := range sources(t)[:3] {
		if got, _ := from.load(nil, "config-file", "", (*Config).Read); got.config != nil && !errors.Is(got.err, ErrUsage) {
			t.Errorf("config-file from %s may be empty", from.name)
		}
	}
}

func TestLeftoversInLocations(t *testing.T) {
	t.Chdir(t.TempDir())
	testaid.Must(t, os.MkdirAll("made/None", 0o700))
	testaid.WriteFiles(t, "used/None", map[string]string{"keelson.db": ""})
	for setting, isRefused := range map[string]bool{
		"continuous-backup=s3://backups/sites/{{ site }}": true,
		"continuous-backup=s3://backups/sites/${SITE}":    true,
		"continuous-backup=s3://backups/sites/$site":      true,
		"continuous-backup=s3://backups/sites/{site}":     true,
		"continuous-backup=s3://backups/sites/<site>":     true,
		"continuous-backup=s3://backups/sites/None":       true,
		"continuous-backup=s3://backups/shop-None/log":    true,
		"continuous-backup=s3://backups/null/log":         true,
		"continuous-backup=s3://backups//log":             true,
		"snapshot-dir=s3://backups/sites//":               true,
		"witness=s3://backups/<no value>":                 true,
		"datastore=postgres://k@127.0.0.1/None":           true,
		"datastore=postgres://k@127.0.0.1/k?schema=null":  true,
		"data-dir=made/None":                              true,

		"data-dir=used/None":                           false,
		"continuous-backup=s3://backups/sites/shop/":   false,
		"continuous-backup=s3://backups/Nonesuch/nile": false,
		"datastore=postgres://k:a$(b){{c}}@127.0.0.1/": false,
		"log-outputs=/dev/null":                        false,
	} {
		name, text, _ := strings.Cut(setting, "=")
		got, _ := flagSource.load(nil, name, text, (*Config).Read)
		if (got.err != nil) != isRefused {
			t.Errorf("%s: %v", setting, got.err)
		}
	}
}
