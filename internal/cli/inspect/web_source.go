package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/connectivity"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/web"
	"github.com/keelson-io/keelson/internal/web/webdata"
)

// webSource supplies the data of the page.
type webSource struct {
	cmd    *cobra.Command
	flags  *source.Flags
	live   bool           // it is a running server
	reader *source.Reader // the data; for a server, only how to read it

	notice atomic.Pointer[string]     // why the loaded data may be stale or incomplete
	stale  atomic.Bool                // the server had no leader when the page was last loaded
	health atomic.Pointer[web.Health] // of the newest report

	compacted atomic.Int64 // where the history started when the data was last read

	reading sync.Mutex // for reader, unless it is live
	probing sync.Mutex
	prober  *probe.Prober // probing
}

var _ web.Place = (*webSource)(nil)

func (s *webSource) open(ctx context.Context) error {
	all, err := s.flags.Open(ctx, true)
	if err != nil {
		return err
	}
	s.stale.Store(all.Stale)
	if s.reader, s.live = all, all.Location.Kind == cli.KindServer && !all.Joined; s.live {
		return all.Close()
	}
	if all.Joined {
		return nil // it is a copy already
	}
	if all.Archived {
		return nil // it has an index already, and may be far too large to copy
	}
	all.Reader, err = past.Copy(ctx, all.Reader, snapshot.Aside{})
	return err
}

func (s *webSource) close() error {
	if s.live {
		return nil
	}
	return s.reader.Close()
}

// withReader calls fn with the current data.
func (s *webSource) withReader(ctx context.Context, fn func(*source.Reader) error) error {
	read := func(all *source.Reader) error {
		_, compacted := all.Revisions()
		s.compacted.Store(compacted)
		return fn(all)
	}
	if !s.live {
		s.reading.Lock()
		defer s.reading.Unlock()
		return read(s.reader)
	}
	all, err := s.reader.Reopen(ctx, s.leaderWait())
	if err != nil {
		return err
	}
	return errors.Join(read(all), all.Close())
}

// leaderWait is how long to wait for a leader: zero once it is known that there is none.
func (s *webSource) leaderWait() time.Duration {
	if s.stale.Load() {
		return 0
	}
	return cli.ElectionWait
}

// Load implements web.Place.
func (s *webSource) Load(ctx context.Context, fn func(web.Write)) (revision int64, err error) {
	err = s.withReader(ctx, func(all *source.Reader) error {
		revision, _ = all.Revisions()
		err := webdata.Load(ctx, all.Store, fn)
		if err == nil {
			s.stale.Store(all.Stale)
			notices := slices.Clone(all.Notices)
			if n := len(all.LeftOut); n > 0 {
				notices = append(notices, fmt.Sprintf("sources left out: %d, such as %s; the output of keelson web says why", n, all.LeftOut[0]))
			}
			s.notice.Store(new(strings.Join(notices, "; ")))
		}
		return err
	})
	return revision, err
}

// Writes implements web.Place.
func (s *webSource) Writes(ctx context.Context, scope web.Scope, fn func(web.Write)) error {
	return s.withReader(ctx, func(all *source.Reader) error { return webdata.Writes(ctx, all.Store, scope, fn) })
}

// Describe implements web.Place.
func (s *webSource) Describe(ctx context.Context, writes []web.Write) (changes []web.Change, err error) {
	err = s.withReader(ctx, func(all *source.Reader) (err error) {
		changes, err = webdata.Describe(ctx, all.Store, writes)
		return err
	})
	return changes, err
}

// Object implements web.Place.
func (s *webSource) Object(ctx context.Context, key string, revision, against int64) (o *web.Object, err error) {
	err = s.withReader(ctx, func(all *source.Reader) (err error) {
		o, err = webdata.Object(ctx, all.Store, key, revision, against, s.reader.SourceFlags(source.AuditFlag))
		return all.Explain(ctx, err)
	})
	return o, err
}

// healthTimeout limits the report for the page. Nobody waits for most of them, so it is longer
// than that of keelson status.
const healthTimeout = 9 * time.Second

// Nodes implements web.Place with the report of keelson status.
func (s *webSource) Nodes(ctx context.Context) []web.Node {
	s.probing.Lock()
	defer s.probing.Unlock()
	if s.prober == nil {
		s.prober = &probe.Prober{Config: s.flags.Access.Config, Timeout: healthTimeout}
		s.prober.Config.Endpoints = strings.Split(s.reader.Location.Address, ",")
	}
	r, _ := s.prober.Report(ctx) // the report includes the error
	summary, nodes := webdata.Health(r)
	s.health.Store(summary)
	return nodes
}

// leaderCheckInterval is how often the page checks that the server answers and has a leader, since a
// watch does not show this.
const leaderCheckInterval = 5 * time.Second

// Follow implements web.Place. It also ends with the connection, and when the server loses or regains its leader.
func (s *webSource) Follow(ctx context.Context, revision int64, fn func(web.Change)) (err error) {
	stale := s.stale.Load()
	// Nothing watches the server yet, and the client would wait for a lost leader for minutes.
	opening, cancel := context.WithTimeout(ctx, s.flags.Access.DialTimeout+leaderCheckInterval)
	defer cancel()
	server, err := s.flags.OpenSession(opening, s.reader.Location, false, s.leaderWait())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	keys, err := remote.OpenReader(opening, server.Client, server.ReadOptions)
	if err != nil {
		return err
	}
	ranges := server.Readable
	if ranges == nil {
		ranges = []past.Range{past.Prefix("")}
	}
	parts, ctx := errgroup.WithContext(ctx)
	var one sync.Mutex // calls fn one at a time
	for _, r := range ranges {
		from, end := keys.Bounds(r.From, r.End)
		events := server.Watch(ctx, from, clientv3.WithRange(end), clientv3.WithRev(revision+1), clientv3.WithPrevKV(), clientv3.WithFragment())
		parts.Go(func() error {
			for resp := range events {
				if err := resp.Err(); err != nil {
					return err
				}
				one.Lock()
				for _, ev := range resp.Events {
					fn(webdata.Watched(s.reader.Store, ev))
				}
				one.Unlock()
			}
			return errors.Join(ctx.Err(), errors.New("the server has closed the watch"))
		})
	}
	parts.Go(func() error { // the client would resume the watch, although the server may come back with restored data
		if !server.ActiveConnection().WaitForStateChange(ctx, connectivity.Ready) {
			return ctx.Err()
		}
		return errors.New("the connection was lost")
	})
	parts.Go(func() error {
		for {
			if !jobs.Sleep(ctx, leaderCheckInterval) {
				return ctx.Err()
			}
			if err := s.checkLeader(ctx, server, stale); err != nil {
				return err
			}
			if err := s.noteCompaction(ctx, server); err != nil {
				return err
			}
		}
	})
	return parts.Wait()
}

// noteCompaction updates s.compacted, since a watch does not report compactions. It first tries a
// read, because opening the history of a store that was never compacted scans all of it.
func (s *webSource) noteCompaction(ctx context.Context, server *source.Session) error {
	ctx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
	defer cancel()
	_, err := server.Get(ctx, cmp.Or(server.Key, "\x00"), clientv3.WithRev(max(s.compacted.Load(), 1)), clientv3.WithSerializable())
	if !errors.Is(err, rpctypes.ErrCompacted) {
		return nil // checkLeader reports outages
	}
	history, err := past.OpenServer(ctx, server.Client, server.ReadOptions) // not closed: it shares the connection
	if err != nil {
		return err
	}
	_, compacted := history.Revisions()
	s.compacted.Store(compacted)
	return nil
}

// checkLeader returns an error if the page must be loaded again: the server does not answer
// or has lost its leader, or after a stale load, an endpoint has a leader.
func (s *webSource) checkLeader(ctx context.Context, server *source.Session, stale bool) error {
	if stale {
		client, leader, err := s.flags.Access.Connect(ctx, s.reader.Location, false, 0)
		if err != nil {
			return err
		}
		if leader {
			err = errors.New("it has a leader again, and the page is being reloaded")
		}
		return errors.Join(err, client.Close())
	}
	ctx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
	defer cancel()
	if err := remote.Confirm(ctx, server.Client); err != nil {
		return fmt.Errorf("it is down, or has %w", err)
	}
	return nil
}
