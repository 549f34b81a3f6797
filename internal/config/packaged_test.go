package config

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPackagedFile: keelson takes the file that its packages install, as it is and with the
// settings of each paragraph that are commented out.
func TestPackagedFile(t *testing.T) {
	file, err := os.ReadFile("../../packaging/keelson.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "db-password"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	text := strings.ReplaceAll(string(file), "/etc/keelson", dir)
	load := func(t *testing.T, text string) {
		t.Helper()
		if _, err := parse([]string{"--config-file=" + writeFile(t, text)}, nil); err != nil {
			t.Error(err)
		}
	}
	load(t, text)
	off := strings.Replace(text, `"@daily"`, "none", 1)
	load(t, off)
	load(t, off+"snapshot-retention: 30d\ncontinuous-backup: "+dir)
	load(t, text+"continuous-backup: none\nsnapshot-s3-region: moon")
	setting := regexp.MustCompile(`(?m)^#(([a-z0-9-]+):.*)`)
	tried := 0
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		settings := setting.FindAllStringSubmatch(paragraph, -1)
		if settings == nil {
			continue
		}
		tried++
		changed := text
		for _, s := range settings {
			changed += s[1] + "\n"
		}
		if url := regexp.MustCompile(`append (\S+) to listen-client-urls`).FindStringSubmatch(paragraph); url != nil {
			changed = regexp.MustCompile(`(?m)^listen-client-urls:.*`).ReplaceAllString(changed, "${0}"+url[1])
		}
		t.Run(settings[0][2], func(t *testing.T) { load(t, changed) })
	}
	if tried == 0 {
		t.Error("nothing is commented out")
	}
}
