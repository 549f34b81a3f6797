package join

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

const (
	public    = "backup-encrypt-to:~/pub "
	encrypted = public + "backup-identity-file:~/key "
)

// settingsOf puts root in the place of each ~.
func settingsOf(root, words string) map[string]string {
	settings := map[string]string{}
	for _, word := range strings.Fields(words) {
		key, value, _ := strings.Cut(word, ":")
		settings[key] = strings.ReplaceAll(value, "~", root)
	}
	return settings
}

// machineWith returns one that has the package's restore-if-empty, these further settings, and these files.
func machineWith(t *testing.T, words, files string) *switchover.Machine {
	root := t.TempDir()
	own := settingsOf(root, "restore-if-empty:true "+words)
	for _, name := range strings.Fields(files + " keelson.yaml") {
		testaid.Must(t, os.WriteFile(filepath.Join(root, name), nil, 0o600))
	}
	return &switchover.Machine{
		Root: root, ConfigFile: root + "/keelson.yaml", DataDir: root + "/data", User: "keelson",
		Setting:       func(key string) string { return own[key] },
		HasSetting:    func(key string) bool { return own[key] != "" },
		CheckSettings: func([][2]string) error { return nil },
	}
}

var listedFile = regexp.MustCompile(`(?m)^  (/\S+)`)

func TestFilesAndInheritedSettings(t *testing.T) {
	const bucket, jwt = "continuous-backup:s3://b has-s3-keys:true ", "auth-token:jwt,priv-key=~/jwt,ttl=5m "
	for name, tt := range map[string]struct {
		job                 Job
		cluster, own, files string
		hasS3Keys           bool
		missing, takes      string
	}{
		"all at once": {
			cluster: encrypted + bucket + jwt + "snapshot-s3-ca-file:~/ca", own: "cert-file:~/crt",
			missing: "/ca /crt /etc/keelson/s3.env /jwt /key /pub",
		},
		"both keys are there":       {cluster: encrypted, files: "pub key", takes: encrypted},
		"keys and files":            {cluster: "backup-encrypt-to:age1abc,~/pub,~/more", files: "pub", missing: "/more"},
		"no private key anywhere":   {cluster: public, files: "pub", takes: public + "restore-if-empty:false"},
		"its own private key":       {cluster: public, own: "backup-identity-file:~/mine", files: "pub mine", takes: public},
		"it restores nothing":       {cluster: encrypted, own: "restore-if-empty:false", files: "pub", takes: public},
		"it has the public key":     {cluster: encrypted, own: public, files: "pub", missing: "/key"},
		"it has another public key": {cluster: encrypted, own: "backup-encrypt-to:age1abc"},
		"encryption is off":         {cluster: "backup-encrypt-to:none backup-identity-file:~/key", takes: "backup-encrypt-to:none"},
		"a file for S3":             {cluster: bucket + "snapshot-s3-env-file:~/env", missing: "/env"},
		"its own keys for S3":       {cluster: bucket + "snapshot-s3-env-file:~/env", hasS3Keys: true, takes: "continuous-backup:s3://b"},
		"a recovery":                {job: JobRestore, own: encrypted + "key-file:~/tls", missing: "/key /pub /tls"},
		"a new cluster":             {job: JobFound, own: encrypted, files: "pub", missing: "/key"},
		"a member":                  {job: JobKeep, cluster: encrypted},
	} {
		p := &Plan{Machine: machineWith(t, tt.own, tt.files), Job: tt.job}
		if p.Job == "" {
			p.Job = JobAdd
		}
		p.Settings, p.HasS3Keys = settingsOf(p.Root, tt.cluster), tt.hasS3Keys
		changed := p.sharedSettings()
		err := p.checkStart(changed)
		var missing []string
		for _, found := range listedFile.FindAllStringSubmatch(fmt.Sprint(err), -1) {
			missing = append(missing, strings.TrimPrefix(found[1], p.Root))
		}
		slices.Sort(missing)
		if strings.Join(missing, " ") != tt.missing || errors.Is(err, ErrNoFile) != (tt.missing != "") {
			t.Errorf("%s: %v", name, err)
		}
		takes := map[string]string{}
		for _, setting := range changed {
			takes[setting[0]] = setting[1]
		}
		if err == nil && !maps.Equal(takes, settingsOf(p.Root, tt.takes)) {
			t.Errorf("%s: it takes %v", name, takes)
		}
	}
}

// A node that has started before its cluster stores the same settings, and reads them back.
func TestInheritWithEncryption(t *testing.T) {
	for cluster, want := range map[string]string{encrypted: encrypted, public: public + "restore-if-empty:false"} {
		m := machineWith(t, "", "")
		err := Inherit(m, "https://10.0.0.2:2380", settingsOf(m.Root, cluster))
		if !strings.Contains(fmt.Sprint(err), "/pub") || exists(m.DataDir) {
			t.Errorf("without the files: %v", err)
		}
		m = machineWith(t, "", "pub key")
		if err := Inherit(m, "https://10.0.0.2:2380", settingsOf(m.Root, cluster)); !errors.Is(err, clusterspec.ErrInherited) {
			t.Fatal(err)
		}
		got, err := generated.Settings{generated.InheritKey: {}}.Inherited(filepath.Join(m.DataDir, layout.Inherited), nil)
		if err != nil || !maps.Equal(got, settingsOf(m.Root, want)) {
			t.Errorf("%s: %v, %v", cluster, got, err)
		}
	}
}

func TestAccess(t *testing.T) {
	m, ran := machineWith(t, encrypted, "pub key"), ""
	m.IsDenied = func(_ context.Context, path string) bool { return filepath.Base(path) == "key" }
	m.Exec = func(_ context.Context, args ...string) (string, error) {
		ran += strings.Join(args, " ")
		return "", nil
	}
	p := &Plan{Machine: m}
	testaid.Must(t, p.planAccess(t.Context(), nil))
	testaid.Must(t, p.Run(t.Context(), func(string) {}))
	if ran != "chown keelson "+m.Root+"/key" {
		t.Errorf("it ran %q", ran)
	}
	m.ConfigFile = m.Root + "/elsewhere/keelson.yaml"
	if err := p.planAccess(t.Context(), nil); !errors.Is(err, ErrNoFile) {
		t.Errorf("another program's file: %v", err)
	}
}
