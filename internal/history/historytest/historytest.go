// Package historytest reads a store's history for tests, without a server.
package historytest

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// Store is a *store.Store.
type Store interface {
	QueryHistory(context.Context, func(*pack.History) error) error
}

// Contents is all that a history has.
type Contents struct {
	Current, Compacted, Oldest int64
	Versions                   []*historypb.Version // in order of revision
}

// Read returns the versions of all keys.
func Read(ctx context.Context, s Store) (c Contents, err error) {
	err = s.QueryHistory(ctx, func(h *pack.History) error {
		c = Contents{Current: h.Current, Compacted: h.Compacted, Oldest: h.Oldest}
		request := &historypb.VersionsRequest{Ranges: []*historypb.Range{{Key: []byte{0}, RangeEnd: []byte{0}}}, Query: &historypb.Query{Oldest: h.Oldest}}
		for {
			var next int64
			err := history.Answer(ctx, h, request, 0, func(page *historypb.VersionsResponse) error {
				page = proto.CloneOf(page) // its memory is reused
				c.Versions, next = append(c.Versions, page.Versions...), page.Next
				return nil
			})
			if request.Query.From = next; err != nil || next == 0 {
				return err
			}
		}
	})
	return c, err
}
