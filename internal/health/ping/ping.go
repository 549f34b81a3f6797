// Package ping calls the URL of a monitoring service that raises an alarm when the calls stop.
// Anyone who knows that URL can silence the alarm, so no error or log line has more of it than its host.
package ping

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

const (
	timeout      = 25 * time.Second
	maxRedirects = 5
)

// Pinger calls one URL. It is safe for concurrent use.
type Pinger struct {
	url     string
	client  http.Client
	failure atomic.Value // a string; see Failure
}

// pasted matches a URL with the quotes and the comment that some readers of environment files leave on it.
var pasted = regexp.MustCompile(`^['"]?((?i:https?)://[^\s'"/][^\s'"]*)['"]?(\s+#.*)?$`)

// New returns a Pinger. An invalid URL only fails its calls, because monitoring must not keep a server from starting.
func New(from system.Host, address string) *Pinger {
	valid := ""
	if m := pasted.FindStringSubmatch(smallfile.TrimSecret(address)); m != nil {
		valid = m[1]
	}
	dialer := &lookup.Dialer{From: from, Timeout: timeout, KeepAlive: -1} // probes would cost more traffic than the calls
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSHandshakeTimeout: timeout, DisableCompression: true,
		TLSClientConfig: &tls.Config{ClientSessionCache: tls.NewLRUClientSessionCache(2)},
	}
	return &Pinger{url: valid, client: http.Client{Transport: transport, Timeout: timeout, CheckRedirect: checkRedirect}}
}

func checkRedirect(next *http.Request, earlier []*http.Request) error {
	next.Header.Del("Referer")
	if len(earlier) > maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// Valid reports whether the URL has a form that can be called.
func (p *Pinger) Valid() bool { return p.url != "" }

// Failure returns why the latest call has failed, or "".
func (p *Pinger) Failure() string {
	cause, _ := p.failure.Load().(string)
	return cause
}

// Run calls the URL for each signal, until ctx ends. It logs when the calls begin to fail, and when they work again.
func (p *Pinger) Run(ctx context.Context, due <-chan struct{}, log *logrus.Entry) {
	defer p.client.CloseIdleConnections()
	for {
		select {
		case <-due:
		case <-ctx.Done():
			return
		}
		cause := p.call(ctx)
		if cause != "" && cause != rateLimited { // a router may have dropped the idle connection
			cause = p.call(ctx)
		}
		switch failed := p.Failure() != ""; {
		case ctx.Err() != nil:
			return
		case cause != "" && !failed:
			log.WithField("error", cause).Warn("cannot call --heartbeat-url; trying again every minute")
		case cause == "" && failed:
			log.Info("--heartbeat-url answers again")
		}
		p.failure.Store(cause)
	}
}

// call returns the cause of a failure, or "".
func (p *Pinger) call(ctx context.Context) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url, http.NoBody)
	if err != nil || p.url == "" {
		return "it is not a valid http:// or https:// URL"
	}
	req.Header.Set("User-Agent", "keelson")
	resp, err := p.client.Do(req)
	if err != nil {
		return describe(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxBody)) // the call has arrived
	return answer{
		status: resp.StatusCode, contentType: resp.Header.Get("Content-Type"), body: string(body), asked: req.URL, reached: resp.Request.URL,
	}.refusal()
}

// describe quotes only those errors that cannot repeat the URL.
func describe(err error) string {
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		return cause.Error()
	}
	if cause, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return cause.Error()
	}
	if cause, ok := errors.AsType[net.Error](err); ok && cause.Timeout() {
		return "no answer in time"
	}
	return "the service or a proxy gives no valid answer"
}
