package migrate

import (
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

func TestCheckBucket(t *testing.T) {
	storage := s3test.Start(t, true)
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: storage.Certificate().Raw}))
	added := [][2]string{{"snapshot-dir", "s3://backups/a"}, {"snapshot-s3-endpoint", storage.URL}, {"snapshot-s3-ca-file", "/not/yet"}}
	for key, works := range map[string]bool{s3test.AccessKey: true, "other": false} {
		err := checkBucket(t.Context(), new(installed.Service), added, "AWS_ACCESS_KEY_ID='"+key+"'\nAWS_SECRET_ACCESS_KEY='x'\n", ca)
		if (err == nil) != works {
			t.Errorf("with the key %s: %v", key, err)
		}
	}
}

func TestPackagedValuesAreNotChosen(t *testing.T) {
	flags, err := withSettings(&packagedService, [][2]string{{"snapshot-dir", "/mnt/own"}})
	testaid.Must(t, err)
	for name, want := range map[string]bool{
		"snapshot-dir": true, "snapshot-schedule": false, "listen-metrics-urls": false, "metrics": false,
	} {
		if isChosen(flags, name) != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
}

// TestMissingBackupDirectory: the nodes of a new cluster would wait for it, after the command has succeeded.
func TestMissingBackupDirectory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	service := &installed.Service{Args: []string{"--data-dir=" + dir + "/data", "--restore-if-empty", "--continuous-backup=" + dir + "/backup"}}
	unset := [][2]string{{"witness", ""}}
	if err := checkSettings(system.Host{}, service, unset); err == nil || !strings.Contains(err.Error(), "create the directory") {
		t.Errorf("without the directory: %v", err)
	}
	testaid.Must(t, os.Mkdir(dir+"/backup", 0o700))
	testaid.Must(t, checkSettings(system.Host{}, service, unset))
}
