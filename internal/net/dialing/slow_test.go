package dialing_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// In this program and the commands that it runs, every name leads to 127.0.0.1, as slowly as behind two dead name servers.
func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		time.AfterFunc(10100*time.Millisecond, func() { answer(server) })
		return noDeadline{client}, nil
	}}
	clitest.Main(m)
}

type noDeadline struct{ net.Conn }

func (noDeadline) SetDeadline(time.Time) error { return nil }

func answer(conn net.Conn) {
	defer conn.Close()
	var m dnsmessage.Message
	query := make([]byte, 1024)
	n, err := conn.Read(query)
	if err != nil || m.Unpack(query[2:n]) != nil {
		return
	}
	m.Response, m.Authoritative = true, true
	if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
	}
	packed, _ := m.Pack() // the lookup fails after an error
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...))
}

func named(address string) string { return strings.Replace(address, "127.0.0.1", "slow.test", 1) }

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer l.Close()
	return l.Addr().String()
}

func TestSlowNameServer(t *testing.T) {
	tier.Full(t)
	t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
	server := "http://" + freeAddress(t)
	clitest.StartProcess(t, testaid.ShortDir(t), nil, "--listen-client-urls="+server).Says(clitest.Ready)
	database := "mysql://kine@tcp(" + named(freeAddress(t)) + ")/kine"
	prints := func(code int, line string, texts ...string) func(*testing.T) {
		return func(t *testing.T) { clitest.Prints(t, code, line, texts...) }
	}
	var cases sync.WaitGroup // they mostly wait, so -parallel should not limit them
	defer cases.Wait()
	for name, test := range map[string]func(*testing.T){
		"status":      prints(clitest.ExitOK, "status --endpoints="+named(server)),
		"own timeout": prints(clitest.ExitFailed, "status --timeout=1s --endpoints="+named(server), "lookup slow.test"),
		"top":         prints(clitest.ExitOK, "top --endpoints="+named(server)),
		"import":      prints(clitest.ExitFailed, "import --dry-run --from=kine:"+database, "connection refused"),
		"credentials": backupWithRole,
		"bucket":      bucketTimeout,
		"cluster":     clusterGuards,
		"postgres": func(t *testing.T) {
			port := servertest.FreePort(t)
			pgtest.ForTest(t, "listen_addresses=127.0.0.1", "port="+port)
			url := fmt.Sprintf("postgres://%s:%s@slow.test:%s/postgres?sslmode=disable", pgtest.User, pgtest.Password, port)
			clitest.NewServer(t, "--datastore="+url)
		},
		"mysql": func(t *testing.T) {
			port := servertest.FreePort(t)
			mytest.ForTest(t, "bind-address=127.0.0.1", "port="+port, "skip-name-resolve")
			url := fmt.Sprintf("mysql://%s:%s@slow.test:%s/keelson?tls=false", mytest.User, mytest.Password, port)
			clitest.NewServer(t, "--datastore="+url)
		},
		"takeover": func(t *testing.T) {
			clitest.StartProcess(t, testaid.ShortDir(t), nil, "kine", "--listen-address=unix://kine.sock", "--metrics-bind-address=0", "--endpoint="+database).Says("connection refused")
		},
	} {
		cases.Go(func() { t.Run(name, test) })
	}
}

func backupWithRole(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
			<Credentials><AccessKeyId>`+s3test.AccessKey+`</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>2100-01-01T00:00:00Z</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	}))
	t.Cleanup(sts.Close)
	dir := testaid.ShortDir(t)
	env := []string{
		"HOME=" + dir, "AWS_WEB_IDENTITY_TOKEN_FILE=" + testaid.FileOfSize(t, 1),
		"AWS_ENDPOINT_URL_STS=" + named(sts.URL), "AWS_ENDPOINT_URL_S3=" + named(s3test.Start(t, false).URL),
	}
	clitest.StartProcess(t, dir, env, "--listen-client-urls=unix://"+dir+"/s", "--continuous-backup=s3://"+s3test.Bucket, "--restore-if-empty").Says(clitest.Ready)
}

// bucketTimeout: the limit pauses for the lookup, and then expires.
func bucketTimeout(t *testing.T) {
	bucket, err := objstore.NewS3(s3config.Options{URL: "s3://" + s3test.Bucket, Endpoint: named(s3test.Start(t, false).URL)})
	testaid.Must(t, err)
	bucket.Transport().Proxy = nil
	ctx, cancel := objstore.WithTimeout(t.Context(), 5*time.Second, context.DeadlineExceeded)
	defer cancel()
	_, err = bucket.List(ctx, "")
	testaid.Must(t, err)
	<-ctx.Done()
}

// clusterGuards: a cluster forms, and a node does not take its running peer for a dead one.
func clusterGuards(t *testing.T) {
	dir, peers := testaid.ShortDir(t), []string{"http://" + freeAddress(t), "http://" + freeAddress(t)}
	start := func(i int, more ...string) *clitest.Process {
		return clitest.StartProcess(t, dir, nil, append(strings.Fields(fmt.Sprintf(
			"--name=n%d --data-dir=n%[1]d --listen-client-urls=unix://%s/s%[1]d --listen-peer-urls=%[3]s --initial-advertise-peer-urls=%s --initial-cluster=n0=%s,n1=%s",
			i, dir, peers[i], named(peers[i]), named(peers[0]), named(peers[1]))), more...)...)
	}
	first, second := start(0), start(1)
	first.Says(clitest.Ready)
	second.Says(clitest.Ready)
	second.Signal(syscall.SIGTERM)
	second.Ends()

	forced := start(1, "--force-new-cluster")
	forced.Says("n0")
	if forced.Ends() == clitest.ExitOK {
		t.Error("the node was forced beside its running peer")
	}
	testaid.Must(t, os.RemoveAll(dir+"/n1"))
	start(1).Says("has been up before")
}
