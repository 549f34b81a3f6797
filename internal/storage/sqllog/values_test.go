package sqllog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestValuesShare: callers that wait behind the first one share a query. Each gets its own
// values, and no error that concerns only another caller.
func TestValuesShare(t *testing.T) {
	const callers = 5
	away := errors.New("the database is away")
	for name, c := range map[string]struct {
		err      error // of a query for record 3
		canceled []int // callers that give up while they wait
		failing  []int // callers that get err
		queries  int
	}{
		"all is well":      {queries: 2},
		"a deleted record": {err: eventlog.ErrCompacted, failing: []int{3}, queries: 1 + callers},
		"a damaged record": {err: eventlog.ErrCorrupt, failing: []int{3}, queries: 1 + callers},
		"no database":      {err: away, failing: []int{1, 2, 3, 4}, queries: 2},
		"callers give up":  {canceled: []int{0, 1}, queries: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				queries := 0
				v := &Values{Life: NewLife(testaid.NoLog()), Readers: make(chan struct{}, 1), Fetch: func(_ context.Context, f *Fetch) error {
					queries++
					if c.err != nil && slices.Contains(f.Seqs, 3) {
						return c.err
					}
					for _, seq := range f.Seqs {
						f.Records = append(f.Records, eventlog.Record{Seq: seq, Value: fmt.Append(nil, seq)})
					}
					return nil
				}}
				v.Readers <- struct{}{}
				impatient, giveUp := context.WithCancel(t.Context())
				for i := range callers {
					ctx, want := t.Context(), error(nil)
					if slices.Contains(c.canceled, i) {
						ctx, want = impatient, context.Canceled
					} else if slices.Contains(c.failing, i) {
						want = c.err
					}
					go func() {
						got, err := v.Read(ctx, []int64{100, int64(i)})
						if !errors.Is(err, want) || err == nil && fmt.Sprintf("%s", got) != fmt.Sprintf("[100 %d]", i) {
							t.Errorf("caller %d gets %s, %v; want error %v", i, got, err, want)
						}
					}()
					synctest.Wait()
				}
				giveUp()
				synctest.Wait()
				<-v.Readers
				synctest.Wait()
				if queries != c.queries || len(v.Readers) != 0 {
					t.Errorf("%d queries, want %d; %d connections are in use", queries, c.queries, len(v.Readers))
				}
			})
		})
	}
}
