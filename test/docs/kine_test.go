package docs

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestKineHostPages checks what it can without Kamaji and vcluster: that a tenant's arguments lead to
// a backup, and that the image gets keelson under the name that selects kine's flags.
func TestKineHostPages(t *testing.T) {
	t.Parallel()
	var deployment struct {
		ExtraArgs struct{ Kine []string } `yaml:"extraArgs"`
	}
	testaid.Must(t, yaml.Unmarshal([]byte(docspage.Open(t, "docs/kubernetes/kamaji.md").File(t, "History and backups")), &deployment))
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/run")
	variables := "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nAWS_ENDPOINT_URL_S3=" + startS3(t, docspage.Addresses(t, 1)[0])
	testaid.Must(t, os.WriteFile(m.Path("/run/s3.env"), []byte(variables), 0o600))
	args := strings.ReplaceAll(strings.Join(deployment.ExtraArgs.Kine, " "), "/certs/", "/run/")
	m.Serve("keelson kine --listen-address=unix:///run/kine.sock --metrics-bind-address=0 " + args)
	m.Run("etcdctl --endpoints=unix:///run/kine.sock put greeting hello")
	harness.Eventually(t, "the tenant has a backup", func() bool {
		_, err := m.Try("KEELSON_SNAPSHOT_S3_ENV_FILE=/run/s3.env keelson snapshot status s3://backups/tenant-a")
		return err == nil
	})

	if file := docspage.Open(t, "docs/kubernetes/vcluster.md").File(t, "vcluster"); !strings.HasSuffix(file, "/kine\n") {
		t.Errorf("the image is built by\n%s", file)
	}
}

// TestKinePage runs the commands of docs/kine.md, and starts a real kine afterwards.
func TestKinePage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/kine.md")
	m := docspage.NewMachine(t, []string{"etcdctl", "kine"})
	m.Mkdir("/run")
	here := strings.NewReplacer("sqlite://", "sqlite://"+m.Root)
	const etcdctl = "etcdctl --endpoints=unix:///run/kine.sock "
	command := here.Replace(page.Take(t, "", "keelson kine --endpoint"))
	m.Run(page.Take(t, "", "keelson kine --help"))
	page.Leave(t, "it only names the command, whose defaults listen on all interfaces", "", "keelson kine")
	server := m.Serve(command)
	m.Says(server, "if you expected data, check --endpoint")
	m.Run(etcdctl + "put greeting hello")
	testaid.Must(t, server.Stop())
	m.Run(here.Replace(page.Take(t, "The way back", "keelson export")))
	m.Says(m.Launch(command[len("keelson "):]), "Kine available")
	if got := m.Run(etcdctl + "get greeting --print-value-only"); got != "hello\n" {
		t.Errorf("kine has %q", got)
	}
}

// startS3 serves the bucket "backups", and returns its endpoint.
func startS3(t *testing.T, address string) string {
	backend := s3mem.New()
	testaid.Must(t, backend.CreateBucket("backups"))
	l, err := net.Listen("tcp", address+":0")
	testaid.Must(t, err)
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: gofakes3.New(backend).Server()}}
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}
