package cli

import (
	"context"

	"github.com/keelson-io/keelson/internal/base/system"
)

type hostKey struct{}

// WithHost returns a context in which commands run on h. Cobra hands a command nothing else.
// Below the commands, a Host is passed as an argument or an option.
func WithHost(ctx context.Context, h system.Host) context.Context {
	return context.WithValue(ctx, hostKey{}, h)
}

// HostOf returns the machine of the command with this context. By default, that is the real one.
func HostOf(ctx context.Context) (h system.Host) {
	if ctx != nil { // cobra's commands have none until they are executed
		h, _ = ctx.Value(hostKey{}).(system.Host)
	}
	return h
}
