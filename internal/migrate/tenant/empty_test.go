package tenant

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/snapshot"
)

// TestFirstWriteAfterTheCheck: a tenant that a command has found empty writes before it loses access.
func TestFirstWriteAfterTheCheck(t *testing.T) {
	t.Parallel()
	ctx, from := t.Context(), newHost(t)
	from.add("a", "k=1")
	saved := from.backup("a")
	for name, command := range map[string]func(Server) error{
		"move":    func(s Server) error { return errOf(from.Move(ctx, "a", s, snapshot.Aside{})) },
		"restore": func(s Server) error { return errOf(s.Restore(ctx, "a", saved, RestoreOptions{})) },
		"delete":  func(s Server) error { return errOf(s.Remove(ctx, "a", false)) },
	} {
		to := newHost(t)
		a := to.add("a")
		write := sync.OnceFunc(func() { must(a.Put(ctx, "/a/first", "1")) })
		intercept := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if strings.HasSuffix(method, "/RoleGrantPermission") {
				write()
			}
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		if err := command(Server{connect(t, to.Endpoints(), "root", grpc.WithChainUnaryInterceptor(intercept))}); !errors.Is(err, ErrHasKeys) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
		equal(t, name, from.state("a")+" "+to.state("a")+" "+to.dump("a"), "active active first=1")
	}
}

// TestKeysWithoutTenant: backup and delete do not reach such keys, so the advice must differ.
func TestKeysWithoutTenant(t *testing.T) {
	t.Parallel()
	ctx, from, to := t.Context(), newHost(t), newHost(t)
	from.add("a", "k=1")
	must(to.Put(ctx, "/a/old", "1"))
	for _, err := range []error{errOf(from.Move(ctx, "a", to.Server, snapshot.Aside{})), errOf(to.Restore(ctx, "a", from.backup("a"), RestoreOptions{}))} {
		refused(t, err, "keelson tenant create a --prefix=/a/ --force")
	}
	must(to.Create(ctx, "a", CreateOptions{Prefix: "/a/", Force: true}))
	must(to.Remove(ctx, "a", true))
	must(from.Move(ctx, "a", to.Server, snapshot.Aside{}))
}
