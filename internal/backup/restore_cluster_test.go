package backup_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// restoreNode restores location for a node of a cluster of three. revision is 0 after a failure.
func restoreNode(t *testing.T, location, node string, flags ...string) (revision int64, output string) {
	t.Helper()
	return restoreRevision(t, location, append(flags, "--name="+node, "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3")...)
}

func restoreRevision(t *testing.T, location string, flags ...string) (revision int64, output string) {
	t.Helper()
	out, errs, code := clitest.Run(t, nil, append([]string{"snapshot", "restore", location, "--data-dir=" + t.TempDir()}, flags...)...)
	if found := regexp.MustCompile(`: revision (\d+), compacted`).FindStringSubmatch(out + errs); code == 0 && found != nil {
		revision, _ = strconv.ParseInt(found[1], 10, 64)
	}
	return revision, out + errs
}

// No restored cluster ships anything, so the backup's newest revision stays the same.
func TestSecondRestoreOfCluster(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	location := p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+location)
	seen := p.put(c, location, "a")
	kill(server)
	for round, nodes := range []string{"abc", "cab", "ba"} {
		planned, _ := restoreNode(t, location, nodes[:1], "--dry-run")
		for i, node := range nodes {
			revision, output := restoreNode(t, location, string(node))
			if revision != planned || revision < seen+1e9 || strings.Contains(output, "restore the other nodes again") != (round > 0 && i == 0) {
				t.Fatalf("round %d: %c has revision %d, want %d, far above %d: %s", round, node, revision, planned, seen, output)
			}
		}
		seen = planned
	}
	single, output := restoreRevision(t, location)
	if single < seen+1e9 {
		t.Errorf("a single server has revision %d after %d: %s", single, seen, output)
	}
	if revision, output := restoreNode(t, location, "c"); revision < single+1e9 {
		t.Errorf("the node that was left out has revision %d after %d: %s", revision, single, output)
	}
}

func TestRestoreOfClusterAtRelativeTime(t *testing.T) {
	t.Parallel()
	_, location := stoppedBackup(t)
	revision, output := restoreNode(t, location, "a", "--at=0s")
	advice := regexp.MustCompile(`--at=\S+`).FindString(output)
	if revision != 0 || advice == "" {
		t.Fatalf("not refused with advice: %s", output)
	}
	a, _ := restoreNode(t, location, "a", advice)
	if b, output := restoreNode(t, location, "b", advice); a != b || b == 0 {
		t.Errorf("revisions %d and %d: %s", a, b, output)
	}
}

func TestRestoreOfClusterFromReadOnlyBackup(t *testing.T) {
	const bucket = "s3://backups/site-17"
	p := newSiteWithS3(t)
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+bucket)
	p.put(c, bucket, "a")
	kill(server)
	first, _ := restoreNode(t, bucket, "a")

	storage, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL_S3"))
	testaid.Must(t, err)
	readOnly := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && r.Header.Get("X-Amz-Server-Side-Encryption") == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		httputil.NewSingleHostReverseProxy(storage).ServeHTTP(w, r)
	}))
	defer readOnly.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", readOnly.URL)
	if revision, output := restoreRevision(t, bucket); revision == 0 {
		t.Errorf("a single server: %s", output)
	}
	if _, output := restoreNode(t, bucket, "a", "--dry-run"); !strings.Contains(output, "needs write access to the backup, which a dry run does not test") {
		t.Errorf("the dry run promises too much: %s", output)
	}
	revision, output := restoreNode(t, bucket, "a")
	advice := strings.Fields(regexp.MustCompile(`--bump-revision=\d+ --mark-compacted`).FindString(output))
	if revision != 0 || len(advice) == 0 {
		t.Fatalf("not refused with advice: %s", output)
	}
	a, _ := restoreNode(t, bucket, "a", advice...)
	if b, output := restoreNode(t, bucket, "b", advice...); a != b || b < first+1e9 {
		t.Errorf("revisions %d and %d after %d: %s", a, b, first, output)
	}
	if revision, output := restoreNode(t, bucket, "a", "--snapshot-s3-sse=AES256"); revision == 0 || p.withSSE.Load() == 0 {
		t.Errorf("with the encryption that the bucket requires: %s", output)
	}
}
