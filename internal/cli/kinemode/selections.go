package kinemode

import (
	"flag"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/config"
)

// checkSelections refuses the leftovers of a template in kine's flags that select data, an address or a CA.
func (s *settings) checkSelections(f *flag.FlagSet, environ []string) error {
	labels := map[string]string{}
	f.VisitAll(func(one *flag.Flag) {
		if variable := kineVariableOf(one.Name); slices.Contains(environ, variable+"=") {
			labels[one.Name] = variable
		}
	})
	f.Visit(func(one *flag.Flag) { labels[one.Name] = "--" + one.Name })
	selecting := []string{"endpoint", "listen-address", "metrics-bind-address"}
	if s.certFile != "" {
		selecting = append(selecting, "trusted-ca-file")
	}
	if s.database.CAFile != "" { // vcluster passes an empty one
		selecting = append(selecting, "ca-file")
	}
	for _, name := range selecting {
		if label, given := labels[name]; given {
			if err := config.CheckSelection(label, name, f.Lookup(name).Value.String()); err != nil {
				return err
			}
		}
	}
	return nil
}

var tlsParameter = regexp.MustCompile(`[?&](sslmode|tls)=`)

// allowingPlaintext adds that permission to an endpoint that says nothing about TLS. Kamaji writes the URL itself.
func allowingPlaintext(endpoint string) string {
	scheme, _, _ := strings.Cut(endpoint, "://")
	parameter := map[string]string{"postgres": "sslmode=prefer", "postgresql": "sslmode=prefer", "mysql": "tls=preferred"}[scheme]
	switch place := endpoint[strings.LastIndex(endpoint, "@")+1:]; {
	case parameter == "", tlsParameter.MatchString(endpoint), endpoint == scheme+"://": // the last is a default on this machine
		return endpoint
	case strings.Contains(place, "?"):
		return endpoint + "&" + parameter
	}
	return endpoint + "?" + parameter
}
