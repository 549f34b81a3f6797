package inspect_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestReadingMistakes(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	s.Set("/registry/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"shop"}}`)
	s.Remove("/registry/configmaps/shop/a")
	clitest.Prints(t, clitest.ExitFailed, "undelete cm/a -n shop"+from, "holds an object with another name")
	clitest.Prints(t, clitest.ExitFailed, "get cm/a -n shop --at=2999-01-01"+from, "is in the future")
	clitest.PrintsLine(t, clitest.ExitUsage, "the name of an object is empty", "undelete", "cm", "", "--from="+s.Endpoint)
	_, _, stderr := clitest.Exec(t, t.TempDir(), "ls", "--dial-timeout=1ms", "--from=http://127.0.0.1:0,http://root:hun/ter@127.0.0.1:0")
	if !strings.Contains(stderr, "cannot be reached") || strings.Contains(stderr, "hun/ter") {
		t.Errorf("the password is not left out: %s", stderr)
	}

	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", "", "")
	clitest.AddUsers(t, s.Client)
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --etcd-prefix=/ --user=app:secret"+from, "may not read were not checked")
	clitest.Prints(t, clitest.ExitFailed, "ls --user=app"+from, "set both --user and ETCDCTL_PASSWORD")
}

func TestReadingAcrossRestore(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	first, abandoned := filepath.Join(dir, "1.db"), filepath.Join(dir, "2.db")
	save := func(file string) {
		s.Set("/registry/x", "y")
		resp, err := s.Get(t.Context(), "x")
		testaid.Must(t, err)
		_, err = s.Compact(t.Context(), resp.Header.Revision)
		testaid.Must(t, err)
		clitest.MustRun(t, "snapshot", "save", file, "--endpoints="+s.Endpoint)
		testaid.Must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)))
	}
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	save(first)
	page := clitest.Visit(t, s.Endpoint)
	s.Object("/registry/configmaps/shop/ghost", "v1", "ConfigMap", "", "")
	page.Shows("ghost", true)
	save(abandoned)
	s.Stop()

	restored := filepath.Join(t.TempDir(), "data")
	clitest.MustRun(t, "snapshot", "restore", first, "--data-dir", restored)
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	var err error
	s.Server, err = embed.Start(t.Context(), embed.Config{DataDir: restored, ListenClientURLs: []string{s.Endpoint}, Logger: logrus.NewEntry(logger)})
	testaid.Must(t, err)
	defer s.Stop() // before its directory is removed
	page.Shows("ghost", false)
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+abandoned+" --from="+s.Endpoint, "2.db was left out: it has a higher revision than")
	testaid.Must(t, os.Chtimes(first, time.Time{}, time.Now()))
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+dir, "2.db has a higher revision than", "if the store was restored")
}
