package cli

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestUserWithColon(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, environ, want []string }{
		{nil, []string{"ETCDCTL_USER=system:mon", "ETCDCTL_PASSWORD=pw"}, []string{"system:mon", "pw"}},
		{[]string{"--user=system:mon"}, []string{"ETCDCTL_PASSWORD=pw"}, []string{"system", "mon"}}, // a flag overrides a variable
		{[]string{"--user=system:mon", "--password=pw"}, nil, []string{"system:mon", "pw"}},
		{nil, []string{"ETCDCTL_USER=root:pw"}, []string{"root", "pw"}},
	} {
		var s ServerFlags
		cmd := new(cobra.Command)
		s.Add(cmd.Flags())
		testaid.Must(t, cmd.Flags().Parse(c.args))
		testaid.Must(t, s.Complete(cmd, c.environ))
		if s.User != c.want[0] || s.Password != c.want[1] {
			t.Errorf("%+v: user %q, password %q", c, s.User, s.Password)
		}
	}
}
