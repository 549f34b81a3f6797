package datalog

import (
	"context"
	"errors"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/store"
)

// source has the data of a log at the time when it was opened.
type source struct {
	snapshot.Source
	log eventlog.Log
}

// NewSource loads log and returns its data. The source owns the log: its Close closes the
// log, and so does an error of NewSource.
func NewSource(ctx context.Context, log eventlog.Log, logger *logrus.Entry) (snapshot.Source, error) {
	st, err := store.Open(ctx, log, store.Options{Logger: logger, CacheBytes: -1})
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	src, err := st.Export(ctx)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return &source{Source: src, log: log}, nil
}

// Close implements snapshot.Source.
func (s *source) Close() error { return errors.Join(s.Source.Close(), s.log.Close()) }
