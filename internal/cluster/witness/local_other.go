//go:build !linux

package witness

import "context"

// IsLocal reports whether location is known to be a directory that fails with this machine.
func IsLocal(context.Context, string) bool { return false }
