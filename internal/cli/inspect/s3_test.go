package inspect_test

import (
	"bytes"
	"crypto/sha256"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestFromS3: commands read a backup in S3 without a local copy.
func TestFromS3(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", managed(), "")
	file := filepath.Join(t.TempDir(), "backup.db")
	if code, stdout, stderr := clitest.Exec(t, t.TempDir(), "snapshot", "save", file, "--endpoints="+s.Endpoint); code != clitest.ExitOK {
		t.Fatalf("save: %s%s", stdout, stderr)
	}
	backup, err := os.ReadFile(file)
	testaid.Must(t, err)
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("backups"))
	const name = "keelson-00000000000000aa-2-20260102T060000Z.db"
	for name, content := range map[string][]byte{"production/a.db": backup, "cut.db": backup[:len(backup)/2], "plain/db": backup[:len(backup)-sha256.Size], "hourly/" + name: backup, "hourly/keelson.try": nil, "state.db/" + name: backup} {
		_, err := storage.PutObject("backups", name, map[string]string{"Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"}, bytes.NewReader(content), int64(len(content)), nil)
		testaid.Must(t, err)
	}
	server := httptest.NewServer(gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(server.Close)
	for _, tt := range []struct {
		code       int
		args, want string
	}{
		{clitest.ExitOK, "get cm -n shop -o name --from=s3://backups/production/a.db", "configmap/a\n"},
		{clitest.ExitOK, "import --dry-run --from=s3://backups/production/a.db", "s3://backups/production/a.db contains revision 2,"},
		{clitest.ExitFailed, "get cm --from=s3://backups/none.db", "s3://backups/none.db: The specified key does not exist"},
		{clitest.ExitFailed, "get cm --from=s3://backups/cut.db", "s3://backups/cut.db: "},
		{clitest.ExitFailed, "get cm --from=s3://backups", "s3://backups/cut.db: "},
		{clitest.ExitFailed, "get cm --from=s3://backups/nothing", "s3://backups/nothing: The specified key does not exist"},
		{clitest.ExitUsage, "get cm --from=s3://backups/production/b*", "no object matches s3://backups/production/b*"},
		{clitest.ExitOK, "log cm -n shop --from=s3://backups/hourly", "configmap/a -n shop"},
		{clitest.ExitOK, "log cm -n shop --from=s3://backups/hourly/keelson-*.db --from=s3://backups/production/a.db", "configmap/a -n shop"},
		{clitest.ExitOK, "snapshot restore s3://backups/production/a.db --data-dir=data", "restored s3://backups/production/a.db into "},
		{clitest.ExitOK, "snapshot restore s3://backups/state.db --data-dir=data", "restored s3://backups/state.db/" + name},
		{clitest.ExitFailed, "snapshot restore s3://backups/cut.db --data-dir=data", "nothing was changed"},
		{clitest.ExitFailed, "snapshot restore s3://backups/plain/db --data-dir=data", "the file has no checksum"},
		{clitest.ExitUsage, "export --from=s3://backups/production/a.db --to=s3://backups/b.db", "export cannot write to"},
	} {
		cmd := clitest.Command(t.TempDir(), strings.Fields(tt.args)...)
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_ENDPOINT_URL_S3="+server.URL, "AWS_CA_BUNDLE=/of/others")
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != tt.code || !strings.Contains(string(out), tt.want) {
			t.Errorf("keelson %s: exit code %d, %s", tt.args, code, out)
		}
	}
}
