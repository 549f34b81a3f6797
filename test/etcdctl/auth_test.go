package etcdctl

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestNoAuth runs `auth`, `user` and `role` while authentication is disabled and there
// are no users or roles.
func TestNoAuth(t *testing.T) {
	tier.Full(t)
	compare(t, func(s *session) {
		s.do("auth status", "auth disable", "user list", "role list", "user get nobody", "role get nothing",
			"auth status x", "user add", "role add", "role grant-permission a", "role grant-permission a none k",
			"get k --user nobody:nothing", "auth", "user", "role")
	})
}

// TestAuth runs all of `auth`, `user` and `role`, before and after authentication is
// enabled.
func TestAuth(t *testing.T) {
	tier.Full(t)
	compare(t, func(s *session) {
		s.do("auth enable", "user add root:secret", "user add root:secret", "user add u --no-password", "user add w --interactive=false",
			"role add r", "role add r", "role grant-permission r readwrite a", "role grant-permission r read b --prefix",
			"role grant-permission r write e --from-key", "role grant-permission r read x z", "role grant-permission r read z x",
			"role grant-permission none read x", "role get r", "role get none", "role revoke-permission r x z", "role revoke-permission r x z",
			"user grant-role u r", "user grant-role u none", "user grant-role none r", "user get u", "user get u --detail", "user get none",
			"user list", "role list", "auth enable", "auth status", "role get root")
		s.do("get a", "auth enable", "auth disable", "user list", "get a --user root:wrong", "get a --user none:secret")
		root := []string{
			"get a", "user list", "role list", "user get u", "role get r", "user revoke-role u r", "user revoke-role u r", "user add x:y",
			"user grant-role x r", "role delete root", "user delete root", "user revoke-role root root",
		}
		for _, command := range root {
			s.do(command + " --user root:secret")
		}
		for _, command := range []string{"get a", "get q", "put a 1", "put q 1", "get --prefix b", "get --prefix c", "put f 1", "user get x", "user list", "role get r", "compact 1"} {
			s.do(command + " --user x:y")
		}
		s.do("role delete r --user root:secret", "get a --user x:y", "user delete x --user root:secret", "auth disable --user root:secret", "auth status", "get a")
	}, "--bcrypt-cost=4") // at the default cost, a login races etcdctl's deadline on a busy machine
}

// TestNoDowngrade runs `downgrade` while there is none, and with versions to which etcd
// cannot downgrade.
func TestNoDowngrade(t *testing.T) {
	tier.Full(t)
	compare(t, func(s *session) {
		s.do("downgrade cancel", "downgrade cancel -w json", "downgrade validate 3.5", "downgrade validate 3.7.0", "downgrade validate 3.8.1",
			"downgrade validate 2.6", "downgrade validate x", "downgrade enable 3.5.0", "downgrade enable 3", "downgrade enable", "downgrade")
	})
}

// TestUnsupported runs the commands that keelson does not have yet. Each must fail and
// say what is missing.
func TestUnsupported(t *testing.T) {
	tier.Full(t)
	s := newSession(t, harness.Keelson)
	id, _, _ := strings.Cut(string(s.stdout("member", "list")), ",")
	type command struct{ args, says string }
	commands := []command{
		{"downgrade validate 3.6", "downgrades are not supported"},
		{"downgrade enable 3.6.0", "downgrades are not supported"},
	}
	if s.nodes == 1 {
		commands = append(commands,
			command{"member add another --peer-urls=http://127.0.0.1:1", "members cannot be added"},
			command{"member add another --learner --peer-urls=http://127.0.0.1:1", "members cannot be added"},
			command{"member remove " + id, "its only member cannot be removed"},
			command{"member update " + id + " --peer-urls=http://127.0.0.1:1", "cannot be given other peer URLs"})
	}
	for _, c := range commands {
		t.Run(c.args, func(t *testing.T) {
			printed := s.run(t, step{args: c.args, stdin: "secret\n"})
			if !strings.HasPrefix(printed, "exit: exit status") || !strings.Contains(printed, c.says) {
				t.Errorf("%q is not an error that says %q", printed, c.says)
			}
		})
	}
	s.quiet("put still 1", "get still")
}
