package takeover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// protected is a source with authentication.
type protected struct {
	keys
	auth auth.State
}

func (p protected) State() mvcc.State {
	state := p.keys.State()
	state.Auth = p.auth
	return state
}

// TestUsersSurviveExport: wherever an export is killed, the next start requires a login. The
// users are those of the last export, until keelson's old data is removed.
func TestUsersSurviveExport(t *testing.T) {
	tier.Full(t)
	for name, start := range map[string]func(*testing.T) (s subject, removeOld func()){
		"sqlite": func(t *testing.T) (subject, func()) {
			path := filepath.Join(t.TempDir(), "state.db")
			return subject{t, "sqlite://" + path}, func() { testaid.Must(t, os.RemoveAll(path+".keelson.old")) }
		},
		"postgres": func(t *testing.T) (subject, func()) {
			s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
			return s, func() { s.exec(`DROP TABLE "keelson-kine"; DROP SCHEMA keelson_public CASCADE`) }
		},
		"mysql": func(t *testing.T) (subject, func()) {
			s := subject{t, "mysql://" + mytest.ForTest(t).DSN("kine")}
			return s, func() {
				s.exec("DROP TABLE `keelson-kine`, " + s.run(`SELECT GROUP_CONCAT(table_name) FROM information_schema.tables
					WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE' AND LEFT(table_name, 8) = 'keelson_'`))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, removeOld := start(t)
			export := func() { testaid.Must(t, s.handBack(Export{WithoutAuth: true})) }
			for n, crashed := 1, true; crashed; n++ {
				user := fmt.Sprint("user", n)
				users := []*authpb.User{{Name: []byte("root"), Roles: []string{"root"}}, {Name: []byte(user)}}
				want, err := auth.Load(true, 5, users, []*authpb.Role{{Name: []byte("root")}})
				testaid.Must(t, err)
				s.write(protected{keys{"a"}, want})
				crashed = crashes(n, export)
				got := s.keelsonState().Auth
				if !got.Enabled() || !slices.Equal(got.Users(), want.Users()) || !slices.Equal(got.Roles(), want.Roles()) {
					t.Fatalf("step %d: enabled: %t, users: %q, roles: %q", n, got.Enabled(), got.Users(), got.Roles())
				}
				s.keelsonHas("a")
			}
			export()
			removeOld()
			if got := s.keelsonState().Auth; got.Enabled() {
				t.Errorf("without the old data, the users are %q", got.Users())
			}
		})
	}
}

// TestUnreadableUsers: only the operator may decide to start without them.
func TestUnreadableUsers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s, old := subject{t, "sqlite://" + path}, path+".keelson.old"
	s.write(keys{"a"})
	testaid.Must(t, s.handBack(Export{}))
	files, err := filepath.Glob(old + "/*.db")
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(files[0], []byte("damaged"), 0o600))
	if err := s.start(); err == nil || !strings.Contains(err.Error(), "move that directory away") {
		t.Fatalf("start: %v", err)
	}
	s.kineHas("a", false)
	testaid.Must(t, os.Rename(old, path+".damaged"))
	s.keelsonHas("a")
}
