package join

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

func TestCheckLife(t *testing.T) {
	for name, tt := range map[string]struct {
		setting          string
		leads, unmounted bool
	}{
		"a leader uses the witness": {setting: "witness", leads: true},
		"nobody uses the witness":   {setting: "witness"},
		"the witness is lost":       {setting: "witness", unmounted: true},
		"the backup is lost":        {setting: "continuous-backup", unmounted: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			if tt.unmounted {
				dir = filepath.Join(dir, "missing")
			}
			if tt.leads {
				bucket := witnessbucket.Open(dir, s3config.Options{})
				go func() {
					for jobs.Sleep(t.Context(), witnessbucket.AnswerInterval) {
						_ = bucket.Answer(t.Context(), "cp2") // the command then gets no answer
					}
				}()
			}
			p := &Plan{Job: JobForce, Machine: &switchover.Machine{
				Setting: func(key string) string { return map[string]string{tt.setting: dir}[key] },
				OpenStore: func(_ context.Context, location string) (objstore.Store, error) {
					return objstore.Directory(location), nil
				},
			}}
			began := time.Now()
			err := p.checkLife(t.Context())
			warns := strings.Contains(strings.Join(p.Notes, ""), "WARNING")
			if errors.Is(err, ErrAlive) != tt.leads || (err != nil) != tt.leads || warns != tt.unmounted || time.Since(began) > 17*time.Second {
				t.Errorf("%s: %v after %v, with the notes %q", name, err, time.Since(began), p.Notes)
			}
		})
	}
}
