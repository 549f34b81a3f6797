package cmd

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/embed"
)

func TestReadingMistakes(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	from := " --from=" + s.endpoint
	s.put("/registry/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"shop"}}`)
	s.remove("/registry/configmaps/shop/a")
	prints(t, exitFailed, "undelete cm/a -n shop"+from, "holds an object with another name")
	prints(t, exitFailed, "get cm/a -n shop --at=2999-01-01"+from, "is in the future")
	says(t, exitUsage, "the name of an object is empty", "undelete", "cm", "", "--from="+s.endpoint)
	_, _, stderr := outcome(t, t.TempDir(), "ls", "--dial-timeout=1ms", "--from=http://127.0.0.1:0,http://root:hun/ter@127.0.0.1:0")
	if !strings.Contains(stderr, "cannot be reached") || strings.Contains(stderr, "hun/ter") {
		t.Errorf("the password is not left out: %s", stderr)
	}

	s.object("/registry/configmaps/shop/b", "v1", "ConfigMap", "", "")
	addUsers(t, s.Client)
	prints(t, exitUnchecked, "check --objects --etcd-prefix=/ --user=app:secret"+from, "may not read were not checked")
	prints(t, exitFailed, "ls --user=app"+from, "set both --user and ETCDCTL_PASSWORD")
}

func TestReadingAcrossRestore(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	first, abandoned := filepath.Join(dir, "1.db"), filepath.Join(dir, "2.db")
	save := func(file string) {
		s.put("/registry/x", "y")
		resp, err := s.Get(t.Context(), "x")
		must(t, err)
		_, err = s.Compact(t.Context(), resp.Header.Revision)
		must(t, err)
		mustRun(t, "snapshot", "save", file, "--endpoints="+s.endpoint)
		must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)))
	}
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	save(first)
	page := visit(t, s.endpoint)
	s.object("/registry/configmaps/shop/ghost", "v1", "ConfigMap", "", "")
	page.shows("ghost", true)
	save(abandoned)
	s.stop()

	restored := filepath.Join(t.TempDir(), "data")
	mustRun(t, "snapshot", "restore", first, "--data-dir", restored)
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	var err error
	s.server, err = embed.Start(t.Context(), embed.Config{DataDir: restored, ListenClientURLs: []string{s.endpoint}, Logger: logrus.NewEntry(logger)})
	must(t, err)
	defer s.stop() // before its directory is removed
	page.shows("ghost", false)
	prints(t, exitOK, "log -n shop --from="+abandoned+" --from="+s.endpoint, "2.db was left out: it has a higher revision than")
	must(t, os.Chtimes(first, time.Time{}, time.Now()))
	prints(t, exitOK, "log -n shop --from="+dir, "2.db has a higher revision than", "if the store was restored")
}
