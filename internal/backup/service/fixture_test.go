package service_test

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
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
func metricsOf(t *testing.T, s *embed.Server) string { return nodetest.Metrics(t, s.Endpoint()) }

func clientOf(t *testing.T, s *embed.Server) *clientv3.Client {
	return etcdtest.Connect(t, clientv3.Config{Endpoints: []string{s.Endpoint()}})
}
