package embed

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// This file judges settings that are allowed but unwise. --check-config, the log at startup and keelson status
// all show its result, so it must not need a running server.

// Judge returns the warnings about c, beginning with c.Warnings. If c is invalid, it returns only those.
func (c Config) Judge() []string {
	set, err := c.resolveAny()
	if err != nil {
		return c.Warnings
	}
	return set.judge(false)
}

// judge leaves out the access of clients if authentication is known to be on. Before the data is open, it is not.
func (s *settings) judge(authenticates bool) []string {
	return slices.Concat(s.Warnings, s.judgeClients(authenticates), s.judgePeers(), s.judgeFiles(), s.judgeValues(),
		s.judgeDatastore(), s.backups.Warnings())
}

// logWarnings runs before anything is opened, because a warning may explain why that fails or waits.
func (s *settings) logWarnings() {
	for _, warning := range s.judge(false) {
		s.Logger.Warn(warning)
	}
}

// settingWarnings returns those of the status.
func (s *Server) settingWarnings() []string {
	warnings := append(s.set.judge(s.backend.newest().store.Auth().Enabled()), s.judgeUsers()...)
	if s.set.Kine != nil { // as in the log of kine mode, where --cert-file is the database's
		for i, warning := range warnings {
			warnings[i] = takeover.InKineFlags(warning)
		}
	}
	return warnings
}

// judgeUsers finds the users who cannot log in. It needs the data, so --check-config cannot show its result.
func (s *Server) judgeUsers() []string {
	users := s.backend.newest().store.Auth()
	needsCertificate := func(name string) bool {
		u, _ := users.User(name)
		return u.NoPassword
	}
	if !users.Enabled() || !s.set.ignoresCommonNames() || !slices.ContainsFunc(users.Users(), needsCertificate) {
		return nil
	}
	return []string{"authentication is on, but certificates name no users, so users without a password, such as kube-apiserver, " +
		"are locked out: set --client-cert-auth, and restart keelson"}
}

// ignoresCommonNames reports whether clients need certificates, which do not log them in.
func (s *settings) ignoresCommonNames() bool {
	return s.TLS.TrustedCAFile != "" && !s.TLS.ClientCertAuth
}

// judgeClients finds the URLs that serve the data to anyone who can reach them.
func (s *settings) judgeClients(authenticates bool) (warnings []string) {
	const (
		fullAccess  = "can read and write everything, unless authentication is on"
		certificate = "require client certificates with --client-cert-auth and --trusted-ca-file"
	)
	for _, u := range slices.Concat(s.client, s.http) {
		isSocket := u.Network() == "unix"
		switch {
		case u.Secure() && s.TLS.TrustedCAFile != "":
		case !u.Secure() && !u.Loopback():
			warnings = append(warnings, fmt.Sprintf("%s is unencrypted, and every machine that reaches this address %s: "+
				"use https:// with --cert-file, --key-file and --trusted-ca-file, or listen on a unix socket", u, fullAccess))
		case authenticates:
		case !u.Loopback():
			warnings = append(warnings, fmt.Sprintf("every machine that reaches %s %s: %s", u, fullAccess, certificate))
		case !isSocket:
			warnings = append(warnings, fmt.Sprintf("through %s, every user of this machine %s: listen only on a unix socket, or %s",
				u, fullAccess, certificate))
		case s.SocketMode&0o002 != 0:
			warnings = append(warnings, fmt.Sprintf("with --unix-socket-mode %04o, every user who reaches the socket %s %s: "+
				"use 0660 with --unix-socket-group", uint32(s.SocketMode), u.Address, fullAccess))
		}
	}
	return warnings
}

// judgePeers finds the peer URLs at which anyone can act as a node. Users do not prevent that.
func (s *settings) judgePeers() (warnings []string) {
	const advice = "use https:// with --token-file, or with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
	t, secure := s.Cluster.PeerTLS, false
	for _, u := range s.peerURLs() {
		secure = secure || u.Secure()
		who := "every machine that reaches"
		if u.Loopback() {
			who = "every user of this machine who reaches"
		}
		if u.Network() != "unix" && (!u.Secure() || s.peersUnverified()) {
			warnings = append(warnings, fmt.Sprintf("%s %s can write everything as a node of the cluster would: %s", who, u, advice))
		}
	}
	if secure && t.Auto && t.CertFile == "" && t.TrustedCAFile != "" {
		warnings = append(warnings, "--peer-auto-tls makes a self-signed certificate, which nodes with --peer-trusted-ca-file refuse "+
			"unless that file contains it: replace --peer-auto-tls with --peer-cert-file and --peer-key-file from that CA")
	}
	return warnings
}

// peerURLs returns those that the settings make a node listen on. A node with a token may choose one itself, which is secure.
func (s *settings) peerURLs() []endpoint.URL {
	urls := s.Cluster.ListenPeerURLs
	if len(urls) == 0 {
		urls = s.Cluster.InitialAdvertisePeerURLs
	}
	members, _ := s.NodeConfig().Members() // resolve has checked them, and the URLs
	for _, m := range members {
		if len(urls) == 0 && m.Name == s.Name {
			urls = m.PeerURLs
		}
	}
	parsed, _ := listen.ParseURLs(urls)
	return parsed
}

// judgeFiles looks at the directories as they are now, so its warnings clear without a restart.
func (s *settings) judgeFiles() (warnings []string) {
	dir := s.place.Directory()
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o077 != 0 {
		warnings = append(warnings, fmt.Sprintf("other users of this machine can read the data directory %s: run chmod 700 on it", dir))
	}
	isShared := cmp.Or(s.SocketGroup, s.SocketUser) != "" || s.SocketMode&0o066 != 0
	for _, u := range slices.Concat(s.client, s.metrics, s.http) {
		if u.Network() != "unix" || !isShared {
			continue
		}
		parent := filepath.Dir(u.Address)
		if info, err := os.Stat(parent); err == nil && info.Mode().Perm()&0o011 == 0 {
			warnings = append(warnings, fmt.Sprintf("the mode of %s lets other users connect, but they have no access to %s: "+
				"put the socket into another directory with --listen-client-urls", u, parent))
		}
	}
	return warnings
}

// judgeDatastore finds the settings that are left from another kind of datastore. Ignoring them loses nothing, and
// refusing them would fail a move in the middle of its outage.
func (s *settings) judgeDatastore() (warnings []string) {
	dir := s.place.Directory()
	isShared := dir == ""
	if k := s.Kine; k != nil { // before the takeover, the datastore is a stand-in
		isShared = k.Endpoint != "" && !strings.HasPrefix(k.Endpoint, "sqlite://")
	}
	isNode := func() bool { return dir != "" && registry.StartsAsNode(dir, &s.data) }
	if s.LazySync > 0 && (isShared || isNode()) {
		warnings = append(warnings, "--lazy-sync has no effect, because only a single server on SQLite defers syncs: remove it")
	}
	if flags := s.NodeConfig().FlagsForNodes(); len(flags) > 0 && isShared {
		warnings = append(warnings, "these flags have no effect on a shared database: remove "+strings.Join(flags, ", "))
	}
	return warnings
}

// judgeValues finds the values that do not have the effect that they suggest.
func (s *settings) judgeValues() (warnings []string) {
	warnIf := func(applies bool, format string, args ...any) {
		if applies {
			warnings = append(warnings, fmt.Sprintf(format, args...))
		}
	}
	warnIf(len(s.unreachable) > 0, "clients cannot connect to %s, so the member list has other URLs: "+
		"set --advertise-client-urls to an address that clients reach", strings.Join(s.unreachable, ","))
	warnIf(len(s.weakSuites) > 0, "these cipher suites are insecure, and keelson does not offer them: remove %s from --cipher-suites",
		strings.Join(s.weakSuites, ","))
	warnIf(s.HistoryRetention == 0 && (s.HistoryEvents || s.HistoryMaxBytes != defaultHistoryBytes),
		"--history-events and --history-max-bytes have no effect without --history-retention: set it to a time such as 24h, or remove them")
	warnIf(s.HistoryRetention > 0 && s.HistoryRetention <= 12*time.Minute && s.HistoryRetention%time.Minute == 0,
		"--history-retention keeps the history for only %s, because m means minutes: for months, write days, such as 180d",
		s.HistoryRetention)
	warnIf(s.pinger != nil && !s.pinger.Valid(),
		"--heartbeat-url is not a valid http:// or https:// URL, so no heartbeat is sent: correct it")
	warnIf(len(s.unknownTokenOptions) > 0, "--auth-token has unknown options, which are ignored: remove %s",
		strings.Join(s.unknownTokenOptions, ","))
	warnIf(s.signerErr != nil, "the key in --auth-token does not suit its sign-method, so every login and token will fail (%v): "+
		"change the key or sign-method", s.signerErr)
	warnIf(s.BcryptCost < uint(auth.MinCost) || s.BcryptCost > uint(auth.MaxCost),
		"--bcrypt-cost must be between %d and %d; %d is used instead", auth.MinCost, auth.MaxCost, auth.DefaultCost)
	return warnings
}
