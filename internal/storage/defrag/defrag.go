// Package defrag lets a caller of eventlog.Log.Defragment ask for less work. It uses the
// context because the signature of that method is released.
package defrag

import "context"

type spaceOnly struct{}

// SpaceOnly returns a context with which Defragment frees space but does not erase deleted
// values. Erasing needs disk space and frees none.
func SpaceOnly(ctx context.Context) context.Context { return context.WithValue(ctx, spaceOnly{}, true) }

// IsSpaceOnly reports whether ctx derives from SpaceOnly.
func IsSpaceOnly(ctx context.Context) bool { return ctx.Value(spaceOnly{}) != nil }
