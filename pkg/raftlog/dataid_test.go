package raftlog

import "testing"

// TestDataIDOfOlderCluster: only an origin that this version has drawn changes the ID.
func TestDataIDOfOlderCluster(t *testing.T) {
	for origin, keeps := range map[string]bool{"": true, "8e9e05c52164694d": true, formatID(tagRequest(0x8e9e05c52164694d)): false} {
		var l Log
		l.origin.value.Store(&origin)
		if id, certain := l.DataID(7); (id == 7) != keeps || certain != (origin != "") {
			t.Errorf("origin %q: %x, %v", origin, id, certain)
		}
	}
}
