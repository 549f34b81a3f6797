package embed

import (
	"context"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/drivers/memory"
	"github.com/keelson-io/keelson/pkg/lease"
)

// TestDriverOfAnotherModule: a driver that uses only the released names can be registered,
// and the server finds the lease notes of its log.
func TestDriverOfAnotherModule(t *testing.T) {
	notes := foreignNotes{asked: make(chan struct{}, 1)}
	all := drivers.All
	drivers.All = append(slices.Clone(all), foreignDriver{notes: notes})
	t.Cleanup(func() { drivers.All = all })

	start(t, Config{Datastore: "foreign"})
	select {
	case <-notes.asked:
	case <-testaid.Context(t).Done():
		t.Fatal("the lessor has not read the driver's lease notes")
	}
}

type foreignDriver struct {
	memory.Driver
	notes lease.Notes
}

func (foreignDriver) Schemes() []string { return []string{"foreign"} }

func (d foreignDriver) Place(url, dataDir string) (datastore.Place, error) {
	place, err := d.Driver.Place(url, dataDir)
	return foreignPlace{place, d.notes}, err
}

type foreignPlace struct {
	datastore.Place
	notes lease.Notes
}

func (p foreignPlace) Open(ctx context.Context, cfg *datastore.Config, server datastore.Server) (datastore.Store, error) {
	store, err := p.Place.Open(ctx, cfg, server)
	return foreignStore{store, p.notes}, err
}

type foreignStore struct {
	datastore.Store
	notes lease.Notes
}

func (s foreignStore) Open(ctx context.Context, before datastore.Log) (datastore.Log, error) {
	log, err := s.Store.Open(ctx, before)
	return struct {
		datastore.Log
		lease.Notes
	}{log, s.notes}, err
}

// foreignNotes implements the one method that a lessor without leases calls.
type foreignNotes struct {
	lease.Notes
	asked chan struct{}
}

func (n foreignNotes) ExpiredLeases(context.Context) ([]int64, error) {
	select {
	case n.asked <- struct{}{}:
	default:
	}
	return nil, nil
}
