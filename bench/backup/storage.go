package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
)

const (
	endpointVariable = "AWS_ENDPOINT_URL_S3"
	user, password   = "bench", "not-a-secret"
)

// storage is a MinIO on the loopback network.
type storage struct {
	cmd     *exec.Cmd
	dir     string
	address string
	proxies []*httptest.Server
}

// counts is the traffic of one bucket.
type counts struct {
	writes, others atomic.Int64 // requests; S3 charges most for PUT, POST and LIST
	bytes          atomic.Int64 // of bodies, in both directions
}

func (b *bench) startStorage(ctx context.Context) (_ *storage, err error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &storage{address: l.Addr().String(), dir: b.newDir()}
	cmd := exec.Command(b.minio, "server", "--quiet", "--address", s.address, s.dir)
	cmd.Env = []string{"HOME=" + b.dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=" + user, "MINIO_ROOT_PASSWORD=" + password}
	if err := errors.Join(l.Close(), os.MkdirAll(filepath.Join(s.dir, "backups"), 0o700), // a directory is a bucket
		os.Setenv("AWS_ACCESS_KEY_ID", user), os.Setenv("AWS_SECRET_ACCESS_KEY", password), os.Unsetenv("AWS_SESSION_TOKEN"), os.Unsetenv("AWS_CA_BUNDLE"),
		os.Setenv("AWS_REGION", "us-east-1"), os.Setenv("AWS_EC2_METADATA_DISABLED", "true")); err != nil {
		return nil, err
	}
	if s.cmd, err = background(filepath.Join(b.dir, "log-minio"), cmd); err != nil {
		return nil, err
	}
	err = await(ctx, "MinIO", func() bool {
		resp, err := http.Get("http://" + s.address + "/minio/health/cluster")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	if err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// location returns a new prefix. Processes that start from now on reach it through a counting proxy.
func (s *storage) location(name string) (string, *counts, error) {
	c, proxy := new(counts), httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.address})
	proxy.ErrorLog = log.New(io.Discard, "", 0) // clients are killed
	proxy.ModifyResponse = func(resp *http.Response) error {
		resp.Body = countedBody{resp.Body, &c.bytes}
		return nil
	}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut || r.Method == http.MethodPost || r.URL.Query().Has("prefix") {
			c.writes.Add(1)
		} else {
			c.others.Add(1)
		}
		c.bytes.Add(max(r.ContentLength, 0))
		proxy.ServeHTTP(w, r)
	}))
	s.proxies = append(s.proxies, front)
	return "s3://backups/" + name, c, os.Setenv(endpointVariable, front.URL)
}

type countedBody struct {
	io.ReadCloser
	total *atomic.Int64
}

func (c countedBody) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	c.total.Add(int64(n))
	return n, err
}

func (s *storage) stop() {
	end(s.cmd)
	for _, proxy := range s.proxies {
		proxy.Close()
	}
}
