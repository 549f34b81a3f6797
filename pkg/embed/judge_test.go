package embed

import (
	"strings"
	"testing"
)

func TestExposureIsJudged(t *testing.T) {
	t.Parallel()
	const socket = "unix:///nowhere/k.sock"
	open, verified := TLS{CertFile: "crt", KeyFile: "key"}, TLS{CertFile: "crt", KeyFile: "key", TrustedCAFile: "ca"}
	for name, tt := range map[string]struct {
		client, peer string
		cfg          Config
		want         string
		despiteUsers bool
	}{
		"socket":                 {client: socket},
		"socket for a group":     {client: socket, cfg: Config{SocketMode: 0o660}},
		"socket for all":         {client: socket, cfg: Config{SocketMode: 0o432}, want: "every user who reaches the socket"},
		"loopback":               {client: "http://127.0.0.1:1", want: "every user of this machine"},
		"loopback with TLS":      {client: "https://127.0.0.1:1", cfg: Config{TLS: open}, want: "every user of this machine"},
		"no host":                {client: "http://:1", want: "unencrypted", despiteUsers: true},
		"no CA":                  {client: "https://0.0.0.0:1", cfg: Config{TLS: open}, want: "every machine"},
		"client certificates":    {client: "https://0.0.0.0:1", cfg: Config{TLS: verified}},
		"metrics":                {client: socket, cfg: Config{ListenMetricsURLs: []string{"http://0.0.0.0:1"}}},
		"HTTP URL":               {client: socket, cfg: Config{ListenClientHTTPURLs: []string{"http://[::1]:1"}}, want: "every user"},
		"peers without TLS":      {client: socket, peer: "http://10.0.0.1:1", want: "as a node", despiteUsers: true},
		"peers with certificate": {client: socket, peer: "https://10.0.0.1:1", cfg: Config{Cluster: ClusterConfig{PeerTLS: verified}}},
		"peers without CA": {
			client: socket, peer: "https://10.0.0.1:1", cfg: Config{Cluster: ClusterConfig{PeerTLS: open}},
			want: "as a node", despiteUsers: true,
		},
		"heartbeat": {client: socket, cfg: Config{HeartbeatURL: "secret"}, want: "no heartbeat is sent", despiteUsers: true},
	} {
		cfg := tt.cfg
		cfg.DataDir, cfg.ListenClientURLs = "/nowhere", []string{tt.client}
		if tt.peer != "" {
			cfg.Cluster.InitialCluster = "default" + "=" + tt.peer
		}
		set, err := cfg.resolve()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		got := strings.Join(cfg.Judge(), "\n")
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
		if left := set.judge(true); (len(left) > 0) != tt.despiteUsers {
			t.Errorf("%s, with authentication: %q", name, left)
		}
	}
}
