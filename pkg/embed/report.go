package embed

import (
	"context"
	"errors"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
)

// newReporter returns what answers keelson status.
func (s *Server) newReporter(metrics prometheus.Gatherer) *health.Reporter {
	b := s.backend
	p := &health.Reporter{
		Datastore: "sqlite", ClusterID: b.clusterID.Load, Metrics: metrics, Fence: b.confirm, CheckFiles: s.CheckCertificates,
		Dirs: []string{s.set.place.Directory(), s.set.Cluster.WALDir}, Refusal: s.certificateRefusal, Describe: s.describeProtection,
		Progress: b.progress, DataName: b.dataName,
		Self: health.Node{ID: health.FormatID(b.memberID), Name: s.set.Name, ClientURLs: s.advertise, Role: health.Single},
	}
	p.Acknowledge = func(ctx context.Context) {
		s.set.backups.Acknowledge(ctx)
		s.disarmStaleAlarms(ctx)
		s.forgetStoppedServers(ctx)
		s.CheckHealth()
	}
	p.APIServers = func() ([]health.APIServer, bool) { return s.api.APIServers() } // s.api is set later
	p.Protection = s.reportProtection
	if s.set.place.Directory() == "" {
		p.Datastore, _, _ = strings.Cut(strings.Replace(strings.ToLower(s.set.place.String()), "postgresql", "postgres", 1), ":")
	}
	if s.set.Backup.Schedule != "" {
		p.NextBackup = s.set.backups.NextSnapshot
	}
	if sharedOf(b.newest().data) != nil {
		p.Self.Role, p.Roster = health.Instance, func() driver.Roster { return sharedOf(b.newest().data).Roster() }
		p.WriteError = func() error { return b.jobs.Recent(jobs.Write) }
		p.ReadError = func() error { return p.Roster().ReadError() }
		p.LostWrites, p.TakenBack, p.Digest = b.lostAt.Load, b.takenBackAt.Load, b.digest
		p.Self.Host = s.set.Host.Name() // instances often have the same name
	}
	if b.node != nil {
		p.Datastore, p.Self.Role, p.Members = health.Cluster, "", b.node.Members
		n := b.node
		p.Conn, p.Witness, p.Rival, p.History = n.ControlConn, n.CheckWitness, n.Rival, n.History
		p.RivalWrites, p.Earlier = n.RivalWrites, s.set.backups.Earlier
		p.MovedTo, p.Membership, p.Claims = n.MovedTo, n.Membership, n.Claims
		p.Self.NamesWitness = new(s.set.Cluster.Witness != "" && s.set.Cluster.Witness != witness.None)
		if certs := s.peerCerts(); certs != nil {
			p.TokenIDs, p.LostIssuer = certs.TokenIDs, certs.LostIssuer
		}
		if dir := s.set.Cluster.WALDir; dir != "" {
			p.WALDisk = func() *health.Disk {
				total, free, _ := durable.Space(dir) // zeros, if unknown, are no problem
				return &health.Disk{Total: total, Free: free}
			}
		}
	}
	return p
}

// digest is health.Reporter.Digest.
func (b *backend) digest(ctx context.Context, revision int64) *health.Digest {
	g := b.newest()
	d, err := g.store.Digest(revision)
	if errors.Is(err, store.ErrFutureRev) && g.store.Fence(ctx) == nil { // the other instance has just written it
		d, err = g.store.Digest(revision)
	}
	if err != nil {
		return nil
	}
	return &health.Digest{Epoch: sharedOf(g.data).Roster().Epoch(), Revision: d.Revision, Keys: d.Keys, Sum: d.Sum}
}

// certificateRefusal returns why clients or other nodes would refuse this server's certificate.
func (s *Server) certificateRefusal(peerURLs []string) error {
	if s.certs != nil {
		if err := s.certs.Refusal(s.advertise); err != nil {
			return err
		}
	}
	if peers := s.peerCerts(); peers != nil {
		return peers.Refusal(peerURLs)
	}
	return nil
}

// writesRefused omits the advice, which names roles and tables.
func (s *Server) writesRefused() (cause string) {
	if s.set.backups.Overdue() {
		return "the continuous backup is overdue"
	}
	if s.reporter.Roster != nil {
		if err := s.reporter.Roster().Refusal(); err != nil {
			cause = advice.Cause(err)
		}
	}
	return cause
}

// confirm is the fence of a linearizable read. It does not wait if that is known to fail.
func (b *backend) confirm(ctx context.Context) error {
	if _, ok := b.leader(); !ok {
		if b.node != nil {
			return errors.New("it has no leader")
		}
		cause := b.jobs.Recent(jobs.Poll)
		if err := b.reopenErr.Load(); err != nil {
			cause = *err
		}
		if cause != nil {
			return errors.New(strings.Join(strings.Fields(cause.Error()), " ")) // on one line
		}
		return errors.New("its data is unavailable")
	}
	return b.newest().store.Fence(ctx)
}
