package service

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestRestoreCommandOfNodes: nodes log their commands at different times, but need the same bump.
func TestRestoreCommandOfNodes(t *testing.T) {
	s := &Service{Options: Options{Location: datadir.Place(t.TempDir())}}
	s.Name, s.Cluster.InitialCluster = "a", "a=http://127.0.0.1:1,b=http://127.0.0.1:2"
	for bump, want := range map[string]string{"": "the same number on every node", "42": "--bump-revision=42 "} {
		script := `keelson() { echo "$@"; }; BUMP=` + bump + "; " + s.restoreCommand("backup.db")
		out, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput()
		if !strings.Contains(string(out), want) || bump == "" && err == nil {
			t.Errorf("%s: %v: %s", script, err, out)
		}
	}
}

func TestRestoreCommandNamesIdentity(t *testing.T) {
	s := &Service{Options: Options{Location: datadir.Place(t.TempDir())}}
	s.IdentityFile, s.S3SSE = "/etc/keelson/backup.key", "AES256"
	if command := s.restoreCommand("backup.db.age"); !strings.Contains(command, " --backup-identity-file=/etc/keelson/backup.key --snapshot-s3-sse=AES256 ") {
		t.Error(command)
	}
}

func TestRestoreCommandAsksForIdentity(t *testing.T) {
	s := &Service{Options: Options{Location: datadir.Place(t.TempDir())}}
	s.Continuous, s.EncryptTo = "/backup/log", "backup.pub"
	for file, want := range map[string]bool{"/backup/log": true, "backup.db.age": true, "backup.db": false} {
		if command := s.restoreCommand(file); strings.Contains(command, `--backup-identity-file="${KEY_FILE:?`) != want {
			t.Error(command)
		}
	}
}

// TestRestoreCommandNamesDatabase: the operator's shell lacks the variables of the service.
func TestRestoreCommandNamesDatabase(t *testing.T) {
	t.Setenv("PGDATABASE", "staging")
	t.Setenv("PGPASSWORD", "secret")
	const url = "postgres://keelson@db"
	s := &Service{Options: Options{Location: postgres.Place(url)}}
	s.Datastore = url
	command := s.restoreCommand("backup.db")
	if variables, _, _ := strings.Cut(command, "keelson snapshot"); !strings.Contains(variables, "PGDATABASE=staging ") || strings.Contains(command, "secret") {
		t.Error(command)
	}
}

// TestRestoreCommandNamesSchema: a URL with a password is hidden, but its schema is not.
func TestRestoreCommandNamesSchema(t *testing.T) {
	const url = "postgres://keelson:secret@db/kine?sslmode=disable&schema=keelson_b"
	s := &Service{Options: Options{Location: postgres.Place(url)}}
	s.Datastore = url
	out, err := exec.CommandContext(t.Context(), "sh", "-c", "unset KEELSON_DATASTORE; "+s.restoreCommand("backup.db")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "including schema=keelson_b") || strings.Contains(string(out), "secret") {
		t.Errorf("%v: %s", err, out)
	}
}
