package mysql_test

import (
	neturl "net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestRouterWithoutServer: while its server is down, a proxy greets with a client library's
// error. That is an outage, so a start waits.
func TestRouterWithoutServer(t *testing.T) {
	t.Parallel()
	direct, err := neturl.Parse(url(t, t.Name()))
	if err != nil {
		t.Fatal(err)
	}
	codes := make(chan uint16, 4)
	for _, code := range []uint16{2002, 2003, 2006, 2013} {
		codes <- code
	}
	router := proxy.ForTest(t, filepath.Join(testaid.ShortDir(t), "s"), func(c proxy.Conn) {
		select {
		case code := <-codes:
			_, _ = c.Client.Write(append([]byte{12, 0, 0, 0, 0xff, byte(code), byte(code >> 8)}, "no server"...))
		default:
			c.Forward(direct.Query().Get("socket"), proxy.Copy, proxy.Copy)
		}
	})
	log, err := suite.Open(url(t, t.Name(), "socket="+router.Address()), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
}

// TestShortGreeting: a URL with the port of MySQL's X protocol gives an error, not a panic.
func TestShortGreeting(t *testing.T) {
	t.Parallel()
	server := proxy.ForTest(t, filepath.Join(testaid.ShortDir(t), "s"), func(c proxy.Conn) {
		_, _ = c.Client.Write([]byte{5, 0, 0, 0, 11, 8, 5, 26, 0})
	})
	if _, err := suite.Open("mysql://root@/keelson?socket="+server.Address(), time.Second, sharedtest.Quiet()); err == nil {
		t.Error("the log has opened")
	}
}
