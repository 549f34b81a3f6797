package embed

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// certInterval is how often certificate files are looked at when no connection does.
const certInterval = time.Minute

// peerCerts are those that other nodes see, nil without any.
func (s *Server) peerCerts() *listen.Certs {
	if s.backend.node == nil {
		return nil
	}
	return s.backend.node.Certificates()
}

// CheckCertificates reads the certificate files, which each new connection does,
// too. The error is why they are not in use as they are; the previous ones are then.
func (s *Server) CheckCertificates() error {
	var errs []error
	if s.certs != nil {
		errs = append(errs, s.certs.Check())
	}
	if peers := s.peerCerts(); peers != nil {
		if err := peers.Check(); err != nil {
			errs = append(errs, fmt.Errorf("peers: %w", err))
		}
	}
	return errors.Join(errs...)
}

// watchCertificates lets the log say in time what expires.
func (s *Server) watchCertificates(ctx context.Context) {
	tick := time.NewTicker(certInterval)
	defer tick.Stop()
	var warnings jobs.Limiter
	for {
		select {
		case <-tick.C:
			_ = s.CheckCertificates() // which logs it
			if c := s.expiringClient(); c != nil && warnings.Allow("", 24*time.Hour) {
				s.log.WithField("subject", c.Subject).WithField("expires", c.Expires.Format(time.RFC3339)).
					Warn("a client's certificate expires soon or has expired: renew it, and restart that client")
			}
		case <-ctx.Done():
			return
		}
	}
}

// expiringClient returns nil unless the certificate of a connected client expires soon.
func (s *Server) expiringClient() *health.ClientCertificate {
	if s.certs == nil {
		return nil
	}
	cert := s.certs.ExpiringClient()
	if cert == nil {
		return nil
	}
	return &health.ClientCertificate{Subject: cert.Subject.String(), Expires: cert.NotAfter}
}

// refusedClient returns nil unless a connected client could not connect again.
func (s *Server) refusedClient() *health.ClientCertificate {
	if s.certs == nil {
		return nil
	}
	cert, refusal := s.certs.RefusedClient()
	if refusal == nil {
		return nil
	}
	return &health.ClientCertificate{Subject: cert.Subject.String(), Expires: cert.NotAfter, Refusal: refusal.Error()}
}

// expiryCollector shows when the certificates in use expire.
type expiryCollector struct{ server *Server }

var certExpiry = prometheus.NewDesc("keelson_certificate_expiration_timestamp_seconds",
	"When the certificate in use expires, as a Unix time. If a file holds several certificates, the earliest expiry counts.", []string{"certificate"}, nil)

// Describe implements prometheus.Collector.
func (e expiryCollector) Describe(ch chan<- *prometheus.Desc) { ch <- certExpiry }

// Collect implements prometheus.Collector.
func (e expiryCollector) Collect(ch chan<- prometheus.Metric) {
	e.collect(ch, e.server.certs, "server", "client-ca")
	e.collect(ch, e.server.peerCerts(), "peer", "peer-ca")
	if shared := sharedOf(e.server.backend.newest().data); shared != nil {
		for use, at := range shared.Roster().Certificates() {
			ch <- prometheus.MustNewConstMetric(certExpiry, prometheus.GaugeValue, float64(at.Unix()), use)
		}
	}
}

func (expiryCollector) collect(ch chan<- prometheus.Metric, certs *listen.Certs, certName, caName string) {
	if certs == nil {
		return
	}
	cert, ca := certs.Expiry()
	ch <- prometheus.MustNewConstMetric(certExpiry, prometheus.GaugeValue, float64(cert.Unix()), certName)
	if !ca.IsZero() {
		ch <- prometheus.MustNewConstMetric(certExpiry, prometheus.GaugeValue, float64(ca.Unix()), caName)
	}
}

func (s *Server) loadCertificates(ctx context.Context) (err error) {
	if !s.set.secure() {
		return nil
	}
	if err := s.makeCertificate(); err != nil {
		return err
	}
	if s.certs, err = listen.LoadCertsPatiently(ctx, s.set.tls, s.log); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// makeCertificate makes the certificate for clients if there is to be one (TLS.Auto).
func (s *Server) makeCertificate() (err error) {
	if s.set.tls.CertFile != "" {
		return nil
	}
	urls := slices.Concat(s.set.client, s.set.metrics, s.set.http)
	for _, text := range s.set.advertise {
		if u, err := endpoint.ParseURL(text); err == nil {
			urls = append(urls, u)
		}
	}
	dir := filepath.Join(s.set.DataDir, layout.Certificates, "client")
	s.set.tls.CertFile, s.set.tls.KeyFile, err = listen.SelfSigned(dir, s.set.Host.Name(), urls, s.set.SelfSignedCertValidity)
	return durable.Explain(err, s.set.DataDir)
}
