package witnessbucket

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

// serveEmptyBucket returns the number of open connections to a bucket that has only the probe.
func serveEmptyBucket(t *testing.T) *atomic.Int64 {
	connections := new(atomic.Int64)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/keelson-probe") {
			w.WriteHeader(http.StatusPreconditionFailed)
		} else if r.Method == http.MethodGet {
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		}
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		connections.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	server.Start()
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	return connections
}

func TestNoConnectionWaitsForFailover(t *testing.T) {
	connections := serveEmptyBucket(t)
	s := Open("s3://bucket/prefix", s3config.Options{})
	transport := s.s3.Transport()
	if transport.IdleConnTimeout != idleTimeout {
		t.Errorf("idle connections stay for %v", transport.IdleConnTimeout)
	}
	transport.IdleConnTimeout = 0 // so only Check can close them
	if _, err := witness.NewStore(s, 1, 2).Check(t.Context()); !errors.Is(err, witness.ErrMissing) {
		t.Fatal(err)
	}
	testaid.Eventually(t, "the connections close", func() bool { return connections.Load() == 0 })
}

// connTo is a connection that has only an address.
type connTo struct {
	net.Conn
	address string
}

func (c connTo) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.address} }
func (connTo) Close() error           { return nil }

func TestIsLoopbackByName(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	d := dialer{dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}}
	conn, err := d.connect(t.Context(), "tcp", "own.test:443")
	testaid.Must(t, err)
	testaid.Must(t, conn.Close())
	for endpoint, want := range map[string]bool{"https://own.test": true, "https://other.test": false} {
		t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
		if IsLoopback("s3://bucket", s3config.Options{}) != want {
			t.Errorf("%s: want %v", endpoint, want)
		}
	}
}

func TestDialWithoutNameServer(t *testing.T) {
	answers := make(chan any, 1) // of the name server: an address or an error
	d := dialer{dial: func(_ context.Context, _, address string) (net.Conn, error) {
		if address != "s3:443" {
			return connTo{address: address}, nil
		}
		answer := <-answers
		if err, failed := answer.(error); failed {
			return nil, err
		}
		return connTo{address: answer.(string)}, nil
	}}
	connects := func(want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		got := "error"
		if conn, err := d.connect(ctx, "tcp", "s3:443"); err == nil {
			got = conn.RemoteAddr().String()
		}
		if got != want {
			t.Fatalf("connected to %s, want %s", got, want)
		}
	}
	answers <- &net.DNSError{}
	connects("error")
	answers <- "old:443"
	connects("old:443")

	connects("old:443") // the name server is silent
	answers <- "new:443"
	testaid.Eventually(t, "the late answer counts", func() bool {
		last, _ := d.last.Load("s3:443")
		return last == "new:443"
	})
	answers <- &net.DNSError{IsTemporary: true}
	connects("new:443")
}
