package transfer

import (
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

// TestVerifyRevisionMarks: an export to a server leaves them out, so --values ignores them.
func TestVerifyRevisionMarks(t *testing.T) {
	var states [2]auth.State
	for i, marks := range [][]*authpb.Permission{{{Key: []byte(rolemark.Key(rolemark.Created, "9"))}}, nil} {
		var err error
		if states[i], err = auth.Load(false, 2, nil, []*authpb.Role{{Name: []byte("shop"), KeyPermission: marks}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, revisions := range []bool{false, true} {
		differs := false
		compareAuth(&states[0], &states[1], revisions, func(string) { differs = true })
		if differs != revisions {
			t.Errorf("with revisions: %t; differs: %t", revisions, differs)
		}
	}
}
