package history_test

import (
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestWindowsReadEachObjectOnce: an answer of many calls does not read all current objects in each.
func TestWindowsReadEachObjectOnce(t *testing.T) {
	const objects = 3000
	history.SetWindow(t, 100)
	reads := 0
	h := &pack.History{
		Current: objects + 1,
		Packs:   func(int64) ([]*pack.Pack, error) { return nil, nil },
		Log: func(pack.Ranges) pack.Keys {
			return func(yield func(string, []pack.Version) bool) {
				for i := range int64(objects) {
					if !yield(fmt.Sprintf("/%04d", i), []pack.Version{{Ref: i, Revision: i + 2, Last: i + 2}}) {
						return
					}
				}
			}
		},
		Read: func(refs []int64) ([]eventlog.Record, error) {
			reads += len(refs)
			return make([]eventlog.Record, len(refs)), nil
		},
	}
	request := &historypb.VersionsRequest{
		Ranges: []*historypb.Range{{Key: []byte{0}, RangeEnd: []byte{0}}}, Query: &historypb.Query{Pick: historypb.Query_INDEX, From: 1},
	}
	versions := 0
	for request.Query.From != 0 {
		var next int64
		testaid.Must(t, history.Answer(t.Context(), h, request, 0, func(resp *historypb.VersionsResponse) error {
			versions, next = versions+len(resp.Versions), resp.Next
			return nil
		}))
		request.Query.From = next
	}
	if versions != objects || reads > objects {
		t.Errorf("%d versions take %d reads, want %d of each", versions, reads, objects)
	}
}
