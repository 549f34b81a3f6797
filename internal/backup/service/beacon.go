package service

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Snapshots have no claims through which a server could be asked. Their server keeps a beacon beside them instead, and
// deletes it at a clean stop. To ask, another server overwrites the beacon, and waits for the owner to put it back.

// beacon is the content of inventory.Beacon.
type beacon struct {
	Asked   bool               `json:"asked,omitempty"`
	Process continuous.Process `json:"process,omitzero"`
}

// beaconSlack is the part of continuous.Patience that is left for the requests of an answer.
const beaconSlack = 10 * time.Second

func (s *Service) readBeacon(ctx context.Context, name string) (b beacon, _ error) {
	text, err := s.snapshotStore.Get(ctx, name)
	if err == nil && json.Unmarshal(text, &b) != nil {
		b.Asked = true // so its owner repairs it
	}
	return b, err
}

func (s *Service) writeBeacon(ctx context.Context, name string, b beacon) error {
	text, _ := json.Marshal(b) // it has only plain values
	return s.snapshotStore.Put(ctx, name, text)
}

// keepBeacon runs on every server, but only the leader answers: a node without a majority serves nothing.
func (s *Service) keepBeacon(ctx context.Context) {
	var kept string
	for pause := time.Duration(0); jobs.Sleep(ctx, pause); {
		pause = time.Second
		if mine, _ := s.isBackupLeader(); !mine || !s.isWritten() {
			continue
		}
		series, err := s.series(ctx)
		if err == nil {
			kept, err = s.renewBeacon(ctx, kept, inventory.Beacon(series))
		}
		if objstore.IsS3(s.Dir) || !errors.Is(err, fs.ErrNotExist) { // the snapshots create a missing directory, and report other failures
			pause = continuous.Patience(s.snapshotStore) - beaconSlack
		}
	}
	if kept != "" {
		_, _ = within(context.WithoutCancel(ctx), lastLookTimeout, func(ctx context.Context) (any, error) {
			return nil, s.snapshotStore.Delete(ctx, kept) // a failure has the effect of a crash
		})
	}
}

// renewBeacon returns the name of the beacon that this server has written last.
func (s *Service) renewBeacon(ctx context.Context, kept, name string) (string, error) {
	if kept == name {
		if b, err := s.readBeacon(ctx, name); !b.Asked && !errors.Is(err, fs.ErrNotExist) {
			return kept, err
		}
	}
	if err := s.writeBeacon(ctx, name, beacon{Process: continuous.OwnProcess(s.Host)}); err != nil {
		return kept, err
	}
	if kept != "" && kept != name {
		_ = s.snapshotStore.Delete(ctx, kept) // otherwise it only makes a server wait
	}
	return name, nil
}

// askSnapshots reports whether a server runs on the data of any of these series.
func (s *Service) askSnapshots(ctx context.Context, series []string) (running bool, _ error) {
	for _, id := range series {
		name := inventory.Beacon(id)
		b, err := s.readBeacon(ctx, name)
		if err == nil && !b.Process.Exited(s.Host) {
			running, err = s.askBeacon(ctx, name)
		}
		if errors.Is(err, fs.ErrNotExist) { // its server has stopped
			continue
		}
		if err != nil || running {
			return running, err
		}
		_ = s.snapshotStore.Delete(ctx, name) // otherwise the next server asks again
	}
	return false, nil
}

func (s *Service) askBeacon(ctx context.Context, name string) (running bool, _ error) {
	s.Log.Info("there is no data; asking whether the snapshots' server still runs")
	if err := s.writeBeacon(ctx, name, beacon{Asked: true}); err != nil {
		return false, err
	}
	patience := continuous.Patience(s.snapshotStore)
	for began := time.Now(); time.Since(began) < patience && jobs.Sleep(ctx, time.Second); {
		if b, err := s.readBeacon(ctx, name); err != nil || !b.Asked {
			return err == nil, err
		}
	}
	return false, ctx.Err()
}
