// Package client is a small client of the Kubernetes API: it reads a kubeconfig and exchanges
// JSON. client-go would add dozens of modules for the few requests that undelete makes.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// requestTimeout exceeds kube-apiserver's own limit of a minute, so that its error arrives.
const requestTimeout = 70 * time.Second

var (
	// warningText matches the quoted text in a Warning header, and quotedPair an escape in it.
	warningText = regexp.MustCompile(`299 \S+ "((?:[^"\\]|\\.)*)"`)
	quotedPair  = regexp.MustCompile(`\\(.)`)

	// unknownField matches the warning about a field that the API server has dropped.
	unknownField = regexp.MustCompile(`unknown field "(.*)"$`)
)

// ErrNoAnswer means that no response arrived. A write may or may not have taken effect.
var ErrNoAnswer = errors.New("no answer from the API server")

// StatusError is a response that reports a failure.
type StatusError struct {
	Code    int
	Message string
	Field   string // the path of an invalid field, if the response names any
}

func (e *StatusError) Error() string { return e.Message }

// Code returns the HTTP status of a StatusError, or 0.
func Code(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Code
	}
	return 0
}

// Options select a cluster and a user.
type Options struct {
	Kubeconfig string // empty: $KUBECONFIG, or else ~/.kube/config
	Context    string // empty: the current one
	Environ    []string

	// An exec plugin gets these. Terminal is nil if nobody can answer a prompt.
	Terminal io.Reader
	Stderr   io.Writer
}

// Client talks to one API server. It is used by one goroutine.
type Client struct {
	Server, Context string
	Namespace       string // of the context

	// Dropped has the fields of the last request that the API server did not know and ignored.
	Dropped []string
	// Warnings has its other warnings, such as those of admission control.
	Warnings []string

	options Options
	cluster cluster
	ca      []byte
	login   entry
	token   string
	http    *http.Client // nil until the first request
}

// Open reads the kubeconfig. It neither contacts the server nor runs a plugin.
func Open(o Options) (*Client, error) {
	config, err := load(o)
	if err != nil {
		return nil, err
	}
	c := &Client{Context: cmp.Or(o.Context, config.Current), options: o}
	context, server, login, err := config.resolve(c.Context)
	if err != nil {
		return nil, err
	}
	c.Namespace = cmp.Or(context.Context.Namespace, "default")
	c.cluster, c.login, c.Server = server.Cluster, login, strings.TrimSuffix(server.Cluster.Server, "/")
	u, err := url.Parse(c.Server)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http" {
		return nil, fmt.Errorf("%s: the server of cluster %q must be a URL such as https://host:6443", server.file, server.Name)
	}
	if u.Scheme == "http" { // like kubectl, send no credentials in plain text
		c.login.User = user{As: login.User.As, AsUID: login.User.AsUID, AsGroups: login.User.AsGroups, AsExtra: login.User.AsExtra}
	}
	if _, valid := c.cluster.proxy(); !valid {
		return nil, fmt.Errorf("%s: the proxy-url of cluster %q must begin with http://, https:// or socks5://", server.file, server.Name)
	}
	c.ca, err = server.read("certificate-authority", c.cluster.CAData, c.cluster.CA)
	return c, err
}

// Close closes the connections.
func (c *Client) Close() {
	if c.http != nil {
		c.http.CloseIdleConnections()
	}
}

// credentials returns the user's current credentials. Static ones take precedence over a plugin.
func (c *Client) credentials(ctx context.Context) (credentials, error) {
	u := c.login.User
	cert, certErr := c.login.read("client-certificate", u.CertData, u.Cert)
	key, keyErr := c.login.read("client-key", u.KeyData, u.Key)
	token, tokenErr := c.login.read("tokenFile", "", u.TokenFile)
	found := credentials{Token: cmp.Or(strings.TrimSpace(string(token)), u.Token), Cert: string(cert), Key: string(key)}
	if err := cmp.Or(certErr, keyErr, tokenErr); err != nil || u.Exec == nil || found != (credentials{}) {
		return found, err
	}
	found, err := c.runPlugin(ctx)
	if err != nil {
		err = fmt.Errorf("the exec plugin %s of user %q: %w", u.Exec.Command, c.login.Name, err)
	}
	return found, err
}

// authenticate loads the credentials for the following requests.
func (c *Client) authenticate(ctx context.Context) error {
	login, err := c.credentials(ctx)
	if err != nil {
		return err
	}
	config := &tls.Config{ServerName: c.cluster.ServerName, InsecureSkipVerify: c.cluster.Insecure, MinVersion: tls.VersionTLS12}
	if c.ca != nil {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(c.ca) {
			return fmt.Errorf("the certificate authority of context %q contains no PEM certificate", c.Context)
		}
	}
	if login.Cert != "" || login.Key != "" {
		pair, err := tls.X509KeyPair([]byte(login.Cert), []byte(login.Key))
		if err != nil {
			return fmt.Errorf("the client certificate of user %q: %w", c.login.Name, err)
		}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	c.Close()
	proxy, _ := c.cluster.proxy() // Open has checked it
	c.token, c.http = login.Token, &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, Proxy: proxy, TLSHandshakeTimeout: 30 * time.Second},
		Timeout:   requestTimeout,
		// Secrets go only to the server that the user was told about.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return nil
}

// Do sends a request and returns the object in the response, with numbers as json.Number.
// A PATCH is a JSON patch if body is a json.RawMessage, and otherwise a merge patch.
func (c *Client) Do(ctx context.Context, method, path string, body any) (map[string]any, error) {
	if c.http != nil {
		// A token may have expired, or its file may have been rotated.
		if answer, err := c.send(ctx, method, path, body); Code(err) != http.StatusUnauthorized {
			return answer, err
		}
	}
	if err := c.authenticate(ctx); err != nil {
		return nil, &StatusError{Code: http.StatusUnauthorized, Message: err.Error()}
	}
	return c.send(ctx, method, path, body)
}

// Marshal encodes a request. json.Marshal would expand each of <, > and & to six bytes, and so
// push a valid object over the API server's size limit.
func Marshal(body any) ([]byte, error) {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(body)
	return bytes.TrimSpace(text.Bytes()), err
}

func (c *Client) send(ctx context.Context, method, path string, body any) (answer map[string]any, err error) {
	var content []byte
	if body != nil {
		if content, err = Marshal(body); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.Server+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	media := "application/json"
	if _, raw := body.(json.RawMessage); method == http.MethodPatch && raw {
		media = "application/json-patch+json"
	} else if method == http.MethodPatch {
		media = "application/merge-patch+json"
	}
	req.Header = http.Header{"Content-Type": {media}, "Accept": {"application/json"}, "User-Agent": {"keelson"}}
	c.login.User.identify(req)
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	defer resp.Body.Close()
	c.Dropped, c.Warnings = nil, nil
	for _, quoted := range warningText.FindAllStringSubmatch(strings.Join(resp.Header.Values("Warning"), ","), -1) {
		text := quotedPair.ReplaceAllString(quoted[1], "$1")
		if field := unknownField.FindStringSubmatch(text); field != nil {
			c.Dropped = append(c.Dropped, field[1])
		} else {
			c.Warnings = append(c.Warnings, text)
		}
	}
	d := json.NewDecoder(resp.Body)
	d.UseNumber()
	err = d.Decode(&answer)
	if resp.StatusCode >= http.StatusMultipleChoices {
		message, _ := answer["message"].(string)
		status := &StatusError{Code: resp.StatusCode, Message: cmp.Or(message, resp.Status)}
		if causes := nested.List(answer, "details", "causes"); len(causes) > 0 {
			status.Field = nested.String(causes[0], "field")
		}
		return nil, status
	}
	if err != nil {
		return nil, fmt.Errorf("%w: the response is not a JSON object: %w", ErrNoAnswer, err)
	}
	return answer, nil
}
