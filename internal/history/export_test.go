package history

import "testing"

// SetWindow makes answers take several calls.
func SetWindow(t *testing.T, size int) {
	before := windowSize
	windowSize = size
	t.Cleanup(func() { windowSize = before })
}
