package cli

import (
	"testing"

	"github.com/spf13/pflag"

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
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		s.Add(f)
		testaid.Must(t, f.Parse(c.args))
		if testaid.Must(t, s.Complete(f, c.environ)); s.User != c.want[0] || s.Password != c.want[1] {
			t.Errorf("%+v: user %q, password %q", c, s.User, s.Password)
		}
	}
}
