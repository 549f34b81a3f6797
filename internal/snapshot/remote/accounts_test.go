package remote

import (
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestRevisionMarks: the server renumbers revisions, so the source's marks would hide a tenant's own history.
func TestRevisionMarks(t *testing.T) {
	role := &authpb.Role{Name: []byte("shop")}
	for _, name := range []string{rolemark.Created, rolemark.Oldest, rolemark.Quota} {
		role.KeyPermission = append(role.KeyPermission, &authpb.Permission{Key: []byte(rolemark.Key(name, "9"))})
	}
	source, err := auth.Load(false, 2, nil, []*authpb.Role{role})
	testaid.Must(t, err)
	to := startServer(t)
	a, err := newAccounts(t.Context(), to, &source, false)
	testaid.Must(t, err)
	testaid.Must(t, a.write(t.Context()))
	copied, err := to.RoleGet(t.Context(), "shop")
	testaid.Must(t, err)
	var got rolemark.Limits
	if got.Add(copied.Perm); got != (rolemark.Limits{Quota: 9}) {
		t.Errorf("the copy has the marks %+v", got)
	}
	_, err = newAccounts(t.Context(), to, &source, true) // the export can be repeated
	testaid.Must(t, err)
}
