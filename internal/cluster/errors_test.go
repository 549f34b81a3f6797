package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestClusterErrors: clients know the status of each error, whatever is said
// around it; what is no error of a cluster stays what it is.
func TestClusterErrors(t *testing.T) {
	for _, s := range memberStatuses {
		if got := memberStatus(fmt.Errorf("a change: %w", s.sentinel)); !errors.Is(got, s.status) {
			t.Errorf("%v became %v, want %v", s.sentinel, got, s.status)
		}
		if known := (rpctypes.EtcdError{}); !errors.As(rpctypes.Error(s.status), &known) {
			t.Errorf("%v: clients do not know %v", s.sentinel, s.status)
		}
	}
	for _, err := range []error{nil, context.DeadlineExceeded} {
		if got := memberStatus(err); !errors.Is(got, err) {
			t.Errorf("%v became %v", err, got)
		}
	}
}

func TestRescueIsAdvisedOnce(t *testing.T) {
	for err, want := range map[error]int{
		eventlog.ErrCorrupt: 1,
		advice.Hint(eventlog.ErrCorrupt, ": for a single server"):               1,
		fmt.Errorf("open: %w", hints.Damaged.Errorf("%w", eventlog.ErrCorrupt)): 1,
		eventlog.ErrLocked: 0,
	} {
		if got := withRescue(err); strings.Count(got.Error(), "A damaged node") != want {
			t.Errorf("%v became %v", err, got)
		}
	}
}
