package systems

import (
	"context"
	"fmt"
	"time"
)

// DatabaseFaults returns the troubles of a PostgreSQL that is 2 ms from its servers. They also need a C compiler.
func DatabaseFaults() (all []Fault) {
	for _, sync := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
		all = append(all, Fault{
			Name: fmt.Sprint("commit-", sync.Seconds()), Doc: fmt.Sprintf("each fsync takes %g s", sync.Seconds()),
			inject: func(_ context.Context, s *Server) error { return s.DelayDatabaseSyncs(sync) },
		})
	}
	five := all[len(all)-1]
	five.Name, five.Doc, five.servers = five.Name+"-five", five.Doc+", five servers", 5
	all = append(all, five,
		Fault{Name: "pause", Doc: "the disk stands still for 6 s", inject: pauseDatabase, Lasts: databasePause},
		Fault{Name: "outage", Doc: "the database is down for 20 s", inject: crashDatabase, Lasts: databaseOutage},
		Fault{Name: "thin-link", Doc: "one server has 256 kbit/s", inject: thinLink, Large: true},
	)
	for i := range all {
		all[i].distance, all[i].slowDisk = 2*time.Millisecond, true
	}
	return all
}

const databasePause, databaseOutage = 6 * time.Second, 20 * time.Second

func pauseDatabase(ctx context.Context, s *Server) error {
	if err := s.DelayDatabaseSyncs(time.Hour); err != nil {
		return err
	}
	Sleep(ctx, databasePause)
	return s.DelayDatabaseSyncs(0)
}

// crashDatabase first stops the disk for a moment, so that the crash meets a commit.
func crashDatabase(ctx context.Context, s *Server) error {
	if err := s.DelayDatabaseSyncs(time.Hour); err != nil {
		return err
	}
	Sleep(ctx, time.Second)
	if err := s.pg.Kill(); err != nil {
		return err
	}
	if err := s.DelayDatabaseSyncs(0); err != nil {
		return err
	}
	Sleep(ctx, databaseOutage-time.Second)
	return s.pg.Start()
}

// DelayDatabaseSyncs sets the time of each sync, in whole milliseconds. It also affects a sync in flight.
func (s *Server) DelayDatabaseSyncs(delay time.Duration) error { return s.pg.DelaySyncs(delay) }
