package service_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// start starts a server on cfg, on a machine of its own unless cfg has a directory,
// and on a unix socket there unless cfg says where.
func start(t *testing.T, cfg embed.Config) (*embed.Server, *test.Hook) {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = testaid.ShortDir(t)
		cfg.Backup.MachineName = cfg.DataDir
	}
	if cfg.ListenClientURLs == nil {
		cfg.ListenClientURLs = []string{"unix://" + filepath.Join(cfg.DataDir, "k.sock")}
	}
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := embed.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return s, hook
}

// metricsOf returns what /metrics of s shows.
func metricsOf(t *testing.T, s *embed.Server) string {
	t.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(s.Endpoint(), "unix://"))
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://keelson/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func clientOf(t *testing.T, s *embed.Server) *clientv3.Client {
	return clitest.Connect(t, s.Endpoint())
}
