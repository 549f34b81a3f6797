package transfer

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
)

func TestDatabaseIgnoresEtcdctlVariables(t *testing.T) {
	cmd, dir := &cobra.Command{}, t.TempDir()
	cmd.SetErr(io.Discard)
	a := cli.AddAccessFlags(cmd, true)
	if err := a.Complete(cmd, []string{"ETCDCTL_CACERT=leftover.crt", "ETCDCTL_CERT=leftover.crt", "ETCDCTL_KEY=leftover.key"}); err != nil {
		t.Fatal(err)
	}
	to := cli.Location{Kind: cli.KindKine, Address: "mysql://u@unix(" + filepath.Join(dir, "s") + ")/d"}
	err := exportToKine(t.Context(), cmd, a, cli.Location{}, to, &copyFlags{})
	if err == nil || strings.Contains(err.Error(), "leftover") {
		t.Errorf("got %v, want a failure to connect", err)
	}
}

func TestDatabaseTLS(t *testing.T) {
	for _, tt := range []struct {
		from                cli.Kind
		address, toCA, want string
	}{
		{cli.KindNone, "mysql://u@tcp(h)/d?tls=false", "", "first"},
		{cli.KindServer, "mysql://u@tcp(h)/d", "", "first"},
		{cli.KindServer, "mysql://u@tcp(h)/d?tls=false", "", ""},
		{cli.KindServer, "postgres://h/d?user=u&sslmode=require", "", ""},
		{cli.KindServer, "postgres://h/d?sslmode=verify-ca", "second", "second"},
	} {
		cmd := &cobra.Command{}
		a := cli.AddAccessFlags(cmd, true)
		if err := cmd.ParseFlags([]string{"--cacert=first", "--to-cacert=" + tt.toCA}); err != nil {
			t.Fatal(err)
		}
		if got := databaseTLS(a, cli.Location{Kind: tt.from}, tt.address).CAFile; got != tt.want {
			t.Errorf("%+v: the CA is %q", tt, got)
		}
	}
}
