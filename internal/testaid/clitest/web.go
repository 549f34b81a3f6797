package clitest

import (
	"bufio"
	"context"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// Visitor is a browser on the page of keelson web.
type Visitor struct {
	*http.Client
	t    *testing.T
	page string // URL of the page
}

// Shows waits until the overview has text, or with has=false, until it does not.
func (v *Visitor) Shows(text string, has bool) {
	v.t.Helper()
	for deadline := time.Now().Add(time.Minute); strings.Contains(v.Get("/"), text) != has; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			v.t.Fatalf("the page has %q: %t, want %t:\n%s", text, !has, has, v.Get("/"))
		}
	}
}

// Get returns the text of a page.
func (v *Visitor) Get(path string) string {
	v.t.Helper()
	return v.GetStatus(path, http.StatusOK)
}

// GetStatus is Get for a page with another status.
func (v *Visitor) GetStatus(path string, status int) string {
	v.t.Helper()
	return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(v.HTML(path, status), ""))
}

// HTML returns the markup of a page, which must have this status.
func (v *Visitor) HTML(path string, status int) string {
	v.t.Helper()
	resp, err := v.Client.Get(v.page + path)
	testaid.Must(v.t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	testaid.Must(v.t, err)
	if resp.StatusCode != status {
		v.t.Errorf("%s: %s: %s", path, resp.Status, body)
	}
	return string(body)
}

// Visit starts keelson web, which ends with the test, and uses the address that it prints.
func Visit(t *testing.T, from string, args ...string) *Visitor {
	t.Helper()
	cmd := Command(t.TempDir(), append([]string{"web", "--from=" + from, "--listen=127.0.0.1:0"}, args...)...)
	out, err := cmd.StdoutPipe()
	testaid.Must(t, err)
	p := start(t, cmd)
	t.Cleanup(func() {
		p.Signal(syscall.SIGINT)
		if p.Ends() != ExitOK {
			t.Errorf("keelson web ends with %v", p.ProcessState)
		}
	})
	stop := context.AfterFunc(testaid.Context(t), func() { _ = out.Close() })
	defer stop()
	line, err := bufio.NewReader(out).ReadString('\n')
	testaid.Must(t, err)
	address, err := url.Parse(strings.TrimSpace(line))
	testaid.Must(t, err)
	jar, err := cookiejar.New(nil)
	testaid.Must(t, err)
	// Whenever a test closes an httptest.Server, that can break a request on the default transport.
	client := &http.Client{Transport: new(http.Transport), Jar: jar, Timeout: time.Minute}
	v := &Visitor{Client: client, t: t, page: "http://" + address.Host}
	v.Get("/?" + address.RawQuery)
	return v
}
