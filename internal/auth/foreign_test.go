package auth

import "testing"

// TestAbsentUser: after a restore, other changes can lead to the auth revision of a login whose
// user the data never had.
func TestAbsentUser(t *testing.T) {
	h := newHistory()
	s := &h.state
	h.must(t, must(s.AddUser("alice", nil, false)), nil)
	for _, ahead := range []int64{0, 1} {
		if !s.Foreign(Caller{Known: true, User: "bob", Revision: s.Revision() + ahead, credential: 1}) {
			t.Errorf("a login of an absent user, %d revisions ahead, is accepted", ahead)
		}
	}
	if s.Foreign(Caller{Known: true, User: "bob", Revision: s.Revision()}) {
		t.Error("a token from another signer is foreign")
	}
}
