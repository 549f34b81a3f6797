package systems

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// Ten answers that are sent together arrive later by the delay, not by ten times the delay.
func TestDelaysOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var got strings.Builder
		copyLater(&got, iotest.OneByteReader(strings.NewReader("0123456789")), time.Second, time.Sleep)
		if took := time.Since(began); took != time.Second || got.String() != "0123456789" {
			t.Errorf("%q arrived after %s", &got, took)
		}
	})
}

// An answer arrives later by the delay.
func TestProxyDelaysAnswers(t *testing.T) {
	const delay = 50 * time.Millisecond
	echo := proxy.ForTest(t, filepath.Join(t.TempDir(), "s"), func(c proxy.Conn) { proxy.Copy(c.Client, c.Client) })
	p, err := startProxy(filepath.Join(t.TempDir(), "p"), echo.Address(), delay/2, delay/2)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	conn, err := net.Dial("unix", p.Address())
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	for range 10 {
		if _, err := conn.Write([]byte("request ")); err != nil {
			t.Fatal(err)
		}
	}
	answers := make([]byte, 80)
	if _, err := io.ReadFull(conn, answers[:8]); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < delay {
		t.Errorf("the first answer took %s", took)
	}
	if _, err := io.ReadFull(conn, answers[8:]); err != nil {
		t.Fatal(err)
	}
	if string(answers[72:]) != "request " {
		t.Errorf("the last answer is %q", answers[72:])
	}
	// The end of the data is forwarded in both directions.
	if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(answers); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("after the end: %d bytes, %v", n, err)
	}
}
