package service

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Two sites can look like one machine, and --restore-origin=any does not look at all. So before a server restores a backup
// at startup, it asks through the backup's location whether the server that makes it still runs.

// ErrInUse means that the backup is that of a running server.
const ErrInUse advice.Code = "backup-in-use"

// maxOverlap is how long a server may run beside its replacement. After that, the two are different sites.
const maxOverlap = 10 * time.Minute

// rival is the content of layout.Rival. A supervisor restarts a refused server, and would in the end do so while
// the other site is down for a moment.
type rival struct {
	Lineage string    `json:"lineage"`
	First   time.Time `json:"first_answer"`
	Last    time.Time `json:"last_answer"`
}

func (r rival) isOtherSite() bool { return r.Last.Sub(r.First) > maxOverlap }

func (s *Service) rivalFile() string { return filepath.Join(s.DataDir, layout.Rival) }

// findAbandoned is findBackup for a server that is about to restore.
func (s *Service) findAbandoned(ctx context.Context) (*found, error) {
	f, err := s.findBackup(ctx)
	if err != nil || f.start.Decide() == lineage.StartOver {
		return f, err
	}
	var known rival
	if text, _ := os.ReadFile(s.rivalFile()); json.Unmarshal(text, &known) != nil || known.Lineage != f.start.Lineage {
		known = rival{Lineage: f.start.Lineage, First: s.Now()}
	}
	const otherSite = "If this is another site, give it its own backup location. To try the backup, run keelson restore --to"
	if known.isOtherSite() {
		return nil, ErrInUse.Errorf("this server has no data, and the backups in %s belong to a server that ran beside it until %s. "+
			"Their origin is %s. If this server replaces that one, stop that one, and delete %s. "+otherSite,
			s.stores()[0], known.Last.Format(time.RFC3339), f.start.Origin(), s.rivalFile())
	}
	startup.Wait(ctx, "checking for up to a minute that the server of the backup in "+s.stores()[0].String()+" has stopped")
	running, err := s.askOrigin(ctx, f)
	if err != nil {
		return nil, advice.Hint(err, ". So keelson cannot tell whether the backup's server still runs: fix that, or run keelson restore")
	}
	if !running {
		return s.findBackup(ctx) // the server may have added to the backup before it stopped
	}
	known.Last = s.Now()
	if err := s.saveRival(known); err != nil {
		s.Log.WithError(err).Warn("cannot record that the backup's server runs")
	}
	return nil, ErrInUse.Errorf("this server has no data, and the backups in %s belong to a server that still runs. Their origin is %s. "+
		"If this server replaces that one, stop that one first. "+otherSite, s.stores()[0], f.start.Origin())
}

func (s *Service) saveRival(r rival) error {
	if err := os.MkdirAll(s.DataDir, 0o700); err != nil {
		return err
	}
	text, _ := json.Marshal(r) // it has only plain values
	return durable.Write(s.rivalFile(), text)
}

// forgetRival is called once the server has data.
func (s *Service) forgetRival() {
	if s.RestoreIfEmpty {
		_ = os.Remove(s.rivalFile()) // hardly any server has one
	}
}

// askOrigin reports whether the server of the chosen backup runs.
func (s *Service) askOrigin(ctx context.Context, f *found) (running bool, err error) {
	if f.Log == nil {
		return s.askSnapshots(ctx, f.Continuations(f.start.Series))
	}
	if f.claim.HasEnded(s.Host) {
		return false, nil
	}
	s.Log.WithField("server", f.claim.Server).Info("there is no data; asking whether the backup's server still runs")
	if _, running, err = continuous.AskWriter(ctx, s.logStore); err == nil && !running {
		s.silent = f.claim
	}
	return running, err
}
