package embed

import (
	"crypto/x509"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// TestAdvertisedByDefault: clients are told what all of them can use, or the log
// says which flag is needed.
func TestAdvertisedByDefault(t *testing.T) {
	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	address := wildcardHosts(system.Host{}, "0.0.0.0")[0]
	peers := func(url string) []endpoint.URL {
		u, err := endpoint.ParseURL(url)
		if err != nil {
			t.Fatal(err)
		}
		return []endpoint.URL{u}
	}
	const flag = "--advertise-client-urls"
	for _, tc := range []struct {
		listens string
		cert    string // what it is valid for
		cluster []endpoint.URL
		want    string
		warns   bool
	}{
		{listens: "unix:///k", want: "unix:///k"},
		{listens: "unix:///k http://127.0.0.1:1", want: "http://127.0.0.1:1"},
		{listens: "https://127.0.0.1:1 unix:///k", cert: "127.0.0.1", want: "https://127.0.0.1:1"},
		{listens: "https://127.0.0.1:1", cert: "localhost", want: "https://localhost:1"},
		{listens: "https://10.0.0.5:1 http://127.0.0.1:1 unix:///k", cert: "10.0.0.5", want: "https://10.0.0.5:1"},
		{listens: "https://10.0.0.5:1", cert: "db.example", want: "https://10.0.0.5:1", warns: true},
		{listens: "http://0.0.0.0:1", want: "http://" + address + ":1", warns: true},
		{listens: "https://0.0.0.0:1", cert: address, want: "https://" + address + ":1"},
		{listens: "https://0.0.0.0:1", cert: name, want: "https://" + name + ":1"},
		{listens: "https://0.0.0.0:1", cert: "db.example", want: "https://" + address + ":1", warns: true},
		{listens: "https://0.0.0.0:1", cert: "127.0.0.1", want: "https://127.0.0.1:1", warns: address != "127.0.0.1"},
		{listens: "http://127.0.0.1:1", cluster: peers("http://127.0.0.1:2"), want: "http://127.0.0.1:1"},
		{listens: "http://127.0.0.1:1", cluster: peers("http://10.0.0.5:2"), want: "http://127.0.0.1:1", warns: true},
		{listens: "http://10.0.0.5:1", cluster: peers("http://10.0.0.5:2"), want: "http://10.0.0.5:1"},
	} {
		t.Run(tc.listens+" with a certificate for "+tc.cert, func(t *testing.T) {
			logger, hook := test.NewNullLogger()
			s := &Server{set: new(settings), log: logrus.NewEntry(logger)}
			urls, err := listen.ParseURLs(strings.Fields(tc.listens))
			if err != nil {
				t.Fatal(err)
			}
			s.listeners = []boundListener{{url: endpoint.URL{Scheme: "http", Address: "10.0.0.9:9"}, metrics: true}}
			for _, u := range urls {
				s.listeners = append(s.listeners, boundListener{url: u})
			}
			if tc.cert != "" {
				dir := t.TempDir()
				certtest.New(t).IssueAs(t, dir, "c", func(c *x509.Certificate) {
					c.DNSNames, c.IPAddresses = []string{tc.cert}, nil
					if ip := net.ParseIP(tc.cert); ip != nil {
						c.DNSNames, c.IPAddresses = nil, []net.IP{ip}
					}
				})
				if s.certs, err = listen.LoadCerts(listen.TLSFiles{CertFile: dir + "/c.crt", KeyFile: dir + "/c.key"}, s.log); err != nil {
					t.Fatal(err)
				}
			}
			if got := s.defaultAdvertise(tc.cluster); !slices.Equal(got, []string{tc.want}) {
				t.Errorf("clients are told %q, want %q", got, tc.want)
			}
			var warnings []string
			for _, e := range hook.AllEntries() {
				warnings = append(warnings, e.Message)
			}
			if tc.warns != (len(warnings) == 1 && strings.Contains(warnings[0], flag)) || !tc.warns && len(warnings) > 0 {
				t.Errorf("warnings %q", warnings)
			}
		})
	}
}
