package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func protections(c *Config) string {
	s := c.Server
	return fmt.Sprintf("%t %v %q %t", s.CompactEarly, s.HistoryRetention.Hours(), s.Backup.Schedule, s.Backup.RestoreIfEmpty)
}

func TestPreset(t *testing.T) {
	const preset, shared, all = "--preset=kubernetes ", "--datastore=postgres://keelson@127.0.0.1/keelson ", `true 24 "@daily" true`
	for _, tt := range []struct {
		args, environ, want string
		warns               bool
	}{
		{want: `false 0 "" false`},
		{args: preset, want: all},
		{environ: "KEELSON_PRESET=kubernetes", want: all},
		{args: "--config-file=" + writeFile(t, "preset: kubernetes"), want: all},
		{args: "--config-file=../../packaging/keelson.yaml", want: all}, // it spells them out, so that a downgrade can read it
		{args: preset + "--compact-early=false --restore-if-empty=false", want: `false 24 "@daily" false`},
		{args: preset + "--config-file=" + writeFile(t, "history-retention: 0"), want: `true 0 "@daily" true`},
		{args: preset, environ: "KEELSON_SNAPSHOT_SCHEDULE=@hourly", want: `true 24 "@hourly" true`},
		{args: preset + "--snapshot-schedule=none", want: `true 24 "" false`},
		{args: preset + shared, want: `true 24 "" false`, warns: true},
		{args: preset + shared + "--snapshot-schedule=none", want: `true 24 "" false`},
		{args: preset + shared + "--snapshot-dir=" + t.TempDir(), want: all},
		{args: preset + shared + "--continuous-backup=" + t.TempDir(), want: `true 24 "" true`},
	} {
		c, err := parse(strings.Fields(tt.args), strings.Fields(tt.environ))
		if err != nil {
			t.Fatalf("%+v: %v", tt, err)
		}
		if got := protections(c); got != tt.want || len(c.Warnings) > 0 != tt.warns {
			t.Errorf("%+v: got %s, with the warnings %q", tt, got, c.Warnings)
		}
	}
	if _, err := parse([]string{"--preset=k8s"}, nil); !errors.Is(err, ErrUsage) {
		t.Errorf("an unknown preset: %v", err)
	}
}
