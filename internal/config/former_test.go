package config

import (
	"fmt"
	"strings"
	"testing"
)

// Each of these lines was in a version of etcd's sample file.
func TestFormerSampleKeys(t *testing.T) {
	c, err := parse([]string{"--config-file", writeFile(t, `
log-output: [default]
log-package-levels: ''
debug: false
enable-v2: true
discovery-fallback: 'proxy'
proxy: 'off'
client-transport-security:
  ca-file: ''
peer-transport-security:
  ca-file:
  peer-cert-file: a
  peer-key-file: b
  peer-trusted-ca-file: c
  peer-client-cert-auth: true
  client-cert-auth: false
`)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Warnings) != 4 || !strings.Contains(fmt.Sprint(c.Warnings), "rename it to client-cert-auth") {
		t.Errorf("warnings: %q", c.Warnings)
	}
}

func TestFormerCAFileStillProtects(t *testing.T) {
	for rest, want := range map[string]string{"": "/old", "trusted-ca-file: ''": "/old", "trusted-ca-file: /new": "/new"} {
		c, err := parse([]string{"--listen-client-urls=https://127.0.0.1:1", "--config-file",
			writeFile(t, "client-transport-security:\n  cert-file: a\n  key-file: b\n  ca-file: /old\n  "+rest)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Server.TLS.TrustedCAFile; got != want {
			t.Errorf("with %q, the CA is %q, want %q", rest, got, want)
		}
	}
}
