//go:build !linux

package witnessbucket

import "context"

// IsLocal reports whether location is known to be a directory that fails with this machine.
func IsLocal(context.Context, string) bool { return false }

// mountsOf knows no mounts here, because listing them would wait for a share that hangs.
func mountsOf(string) string { return "" }
