package remote

import (
	"strconv"
	"strings"
	"testing"
)

func TestExplainNamesProxy(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://proxy.example:3128")
	t.Setenv("NO_PROXY", "direct.example")
	for endpoint, want := range map[string]bool{
		"http://node.example:2379": true, "node.example:2379": true,
		"https://direct.example:2379": false, "http://127.0.0.1:2379": false, "unix:///run/s": false,
	} {
		for _, cause := range []string{
			"dial tcp 192.0.2.1:3128: connect: connection refused",
			`failed to do connect handshake, response: "HTTP/1.1 403 Forbidden\r\n\r\n<html>"`,
		} {
			_, err := Config{Endpoints: []string{endpoint}}.explain("connection error: desc = " + strconv.Quote("transport: Error while dialing: "+cause))
			if strings.Contains(err.Error(), "NO_PROXY") != want || want && strings.Contains(err.Error(), "<html>") {
				t.Errorf("%s: %v; want the proxy named: %v", endpoint, err, want)
			}
		}
	}
}
