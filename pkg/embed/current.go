package embed

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/server"
)

// errReopening is the answer while the data is opened again: nothing was
// changed.
var errReopening = advice.Tag(fmt.Errorf("%w: the data is being opened again", store.ErrUnavailable), driver.ErrUnavailable)

// current is the data that the services are given: whichever generation it is in.
type current struct{ *backend }

var _ server.Data = current{}

// Serving implements server.Data.
func (c current) Serving(ctx context.Context) (server.Generation, error) {
	g, err := c.generation(ctx)
	if err != nil {
		return server.Generation{}, err
	}
	return g.served(), nil
}

// Newest implements server.Data.
func (c current) Newest() server.Generation { return c.newest().served() }

func (g *generation) served() server.Generation {
	return server.Generation{Store: g.front, Hub: g.hub, Lessor: g.lessor}
}

// leader answers etcd's question for a leader on a datastore: this instance can serve
// as long as the database answers.
func (b *backend) leader() (lost <-chan struct{}, ok bool) {
	m := b.now.Load()
	if m.phase != driver.Serving {
		return nil, false
	}
	return m.generation.data.Answers()
}

// database is server.Config.Database. The log of a generation that has ended stays in its outage, so the time for
// opening the data again counts as well.
func (b *backend) database() server.DatabaseState {
	g := b.newest()
	return server.DatabaseState{Outage: sharedOf(g.data).Outage(), Lost: errors.Is(g.data.Err(), eventlog.ErrLost), Losses: g.losses}
}
