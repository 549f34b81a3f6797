package datalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/store"
)

// source has the data of a log at the time when it was opened.
type source struct {
	snapshot.Source
	log eventlog.Log
}

// NewSource loads log and returns its data. The source owns the log: its Close closes the
// log, and so does an error of NewSource. See driver.SourceOptions for history, which may be nil.
func NewSource(ctx context.Context, log eventlog.Log, history archive.Blobs, logger *logrus.Entry) (snapshot.Source, error) {
	st, err := store.Open(ctx, log, store.Options{Logger: logger, CacheBytes: -1})
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	src, err := export(ctx, st, history)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return &source{Source: src, log: log}, nil
}

// export lists the history after the log was loaded. So if the log lacks what a compaction frees, the listing has it.
func export(ctx context.Context, st *store.Store, history archive.Blobs) (*store.Export, error) {
	if history == nil {
		return st.Export(ctx)
	}
	kept, err := archive.LastCompaction(ctx, history)
	if err != nil {
		return nil, fmt.Errorf("the history cannot be read: %w", err)
	}
	if kept == 0 {
		return st.Export(ctx)
	}
	return st.ExportSince(ctx, kept)
}

// Close implements snapshot.Source.
func (s *source) Close() error { return errors.Join(s.Source.Close(), s.log.Close()) }
