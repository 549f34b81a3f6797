package health

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/auth"
)

func TestTenantCannotAcknowledge(t *testing.T) {
	p := &Reporter{ClusterID: func() uint64 { return 1 }, Acknowledge: func(context.Context) { t.Error("acknowledged") }}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(acknowledgeKey, "true"))
	if _, err := p.Report(ctx, true, "tenant"); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Error(err)
	}
}
