package cli

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestWarnings: warnings from the server's packages look like those of the command.
func TestWarnings(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	cmd := &cobra.Command{}
	cmd.SetErr(&out)
	log := QuietLogger(cmd)
	log.Info("nothing of interest")
	log.WithError(os.ErrExist).WithField("database", "/data").Warn("something fails")
	Warnf(cmd, "%d things", 2)
	if got, want := out.String(), "keelson: warning: something fails; database: /data; error: file already exists\nkeelson: warning: 2 things\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestSecondServer: with two servers, the second one gets only its own user, never the
// first one's. With one server, the only user is for that server.
func TestSecondServer(t *testing.T) {
	t.Parallel()
	environ := []string{"ETCDCTL_USER=first:secret", "ETCDCTL_DIAL_TIMEOUT=70ms", "ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true", "KEELSON_TO_PASSWORD=other"}
	for _, c := range []struct {
		both         bool
		args         []string
		second, word string
	}{
		{true, nil, "", "other"},
		{true, []string{"--to-user=second"}, "second", "other"},
		{true, []string{"--to-user=second:third"}, "second", "third"},
		{false, nil, "first", "secret"},
		{false, []string{"--to-user=second"}, "second", "other"},
	} {
		cmd := &cobra.Command{}
		access := AddAccessFlags(cmd, true)
		testaid.Must(t, cmd.ParseFlags(c.args))
		testaid.Must(t, access.Complete(cmd, environ))
		access.TwoServers = c.both
		first, second := access.ClientConfig(false), access.ClientConfig(true)
		if first.User != "first" || first.Password != "secret" || first.DialTimeout != 70*time.Millisecond || !first.InsecureSkipTLSVerify {
			t.Errorf("%+v: the first is reached by %+v", c, first)
		}
		if second.User != c.second || second.User != "" && second.Password != c.word {
			t.Errorf("%+v: the second is reached by %+v", c, second)
		}
	}
}

func TestProgressLines(t *testing.T) {
	var out bytes.Buffer
	records := StartProgress(&out, "restoring", 400)
	records.Report(snapshot.Progress{Records: 50}) // too early for a report
	records.lastLine = time.Now().Add(-lineInterval)
	records.Report(snapshot.Progress{Records: 100})
	records.Report(snapshot.Progress{Records: 101})
	records.End()
	bytes := StartByteProgress(&out, "saving")
	bytes.lastLine = time.Now().Add(-lineInterval)
	bytes.Set(3 << 20)
	bytes.End()
	if got, want := out.String(), "keelson: restoring: 100 of 400 records (25 %)\nkeelson: saving: 3.0 MiB\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 5 << 40: "5.0 TiB", 5 << 50: "5120.0 TiB"} {
		if got := printable.Bytes(n); got != want {
			t.Errorf("Bytes(%d) = %q, want %q", n, got, want)
		}
	}
}
