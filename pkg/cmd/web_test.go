package cmd

import (
	"bufio"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// visitor is a browser on the page of keelson web.
type visitor struct {
	*http.Client
	t    *testing.T
	page string // URL of the page
}

// visit starts keelson web, which ends with the test, and uses the address that it prints.
func visit(t *testing.T, from string, args ...string) *visitor {
	t.Helper()
	cmd := command(t.TempDir(), append([]string{"web", "--from=" + from, "--listen=127.0.0.1:0"}, args...)...)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, cmd.Process.Signal(syscall.SIGINT))
		if err := cmd.Wait(); err != nil {
			t.Errorf("keelson web ends with %v", err)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	address, err := url.Parse(strings.TrimSpace(line))
	must(t, err)
	jar, err := cookiejar.New(nil)
	must(t, err)
	v := &visitor{Client: &http.Client{Jar: jar, Timeout: time.Minute}, t: t, page: "http://" + address.Host}
	v.get("/?" + address.RawQuery)
	return v
}

// get returns the text of a page.
func (v *visitor) get(path string) string {
	v.t.Helper()
	resp, err := v.Get(v.page + path)
	must(v.t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	must(v.t, err)
	if resp.StatusCode != http.StatusOK {
		v.t.Errorf("%s: %s: %s", path, resp.Status, body)
	}
	return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(string(body), ""))
}

func TestWeb(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const a, b, secret = "/registry/configmaps/shop/a", "/registry/configmaps/shop/it's b", "/registry/secrets/shop/s"
	s.object(a, "v1", "ConfigMap", managed("one", "01"), `,"data":{"k":"old"}`) // 2
	s.object(a, "v1", "ConfigMap", managed("two", "02"), `,"data":{"k":"new"}`)
	s.object(b, "v1", "ConfigMap", managed(), `,"data":{"k":"gone"}`) // 4
	s.remove(b)
	s.object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0"}`) // 6
	s.object(secret, "v1", "Secret", managed(), `,"data":{"p":"b3RoZXI="}`)
	s.put("/config/app", "plain\x1b[31m") // 8
	undeletes := regexp.MustCompile(`(keelson undelete .*) (--apply|\| kubectl replace -f -)`)
	check := func(v *visitor, from string) {
		t.Helper()
		for _, tt := range []struct{ path, want string }{
			{"/", "3 keys"},
			{"/", "by two\nk: \"old\" → \"new\""},
			{"/", "configmap/it's b shop time and program unknown\ndeleted"},
			{"/objects?q=cm", "configmap/a"},
			{"/object?key=" + a, "\n  k: new\n"},
			{"/object?revision=2&key=" + a, "\n  k: old\n"},
			{"/object?against=2&key=" + a, "  k: old  k: new\n"},
			{"/object?key=" + secret, "\n  p: '***'\n"},
			{"/object?against=6&key=" + secret, "  p: '***'  p: '*** (another value)'\n"},
			{"/object?key=/config/app", `plain\u001b[31m`},
		} {
			text := v.get(tt.path)
			if !strings.Contains(strings.ReplaceAll(text, "data.", ""), tt.want) || strings.Contains(text, "c2VjcmV0") {
				t.Errorf("%s, %s has no %q:\n%s", from, tt.path, tt.want, text)
			}
		}
		for path, want := range map[string]string{
			"/object?key=" + url.QueryEscape(b): "k: gone", "/object?revision=2&key=" + a: "k: old", "/object?revision=6&key=" + secret: "p: c2VjcmV0",
		} {
			found := undeletes.FindStringSubmatch(v.get(path))
			if found == nil {
				t.Errorf("%s, %s has no command", from, path)
				continue
			}
			if found[2] == "--apply" { // without an API server, print what it would be sent
				found[1] += " --show-secrets"
			}
			shell := command(t.TempDir())
			shell.Path, shell.Args = "/bin/sh", []string{"sh", "-c", `keelson() { "$0" "$@"; }; ` + found[1], os.Args[0]}
			if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v, and no %q:\n%s", found[0], err, want, out)
			}
		}
	}
	live := visit(t, s.endpoint)
	check(live, s.endpoint)
	if text := live.get("/object?key=" + a); undeletes.MatchString(text) {
		t.Errorf("what is there needs no undelete:\n%s", text)
	}
	if text := visit(t, s.endpoint, "--show-secrets").get("/object?key=" + secret); !strings.Contains(text, "p: b3RoZXI=") {
		t.Errorf("--show-secrets shows none:\n%s", text)
	}
	s.object("/registry/configmaps/shop/later", "v1", "ConfigMap", managed("three", "01"), "")
	for deadline := time.Now().Add(time.Minute); live.get("/revision") != "9"; {
		if time.Now().After(deadline) {
			t.Fatal("the page does not follow the server")
		}
	}
	if text := live.get("/changes"); !strings.Contains(text, "configmap/later") {
		t.Errorf("a new object is not among the changes:\n%s", text)
	}
	s.remove("/registry/configmaps/shop/later")
	s.stop()
	check(visit(t, s.dir), s.dir)
}

func TestWebRefuses(t *testing.T) {
	t.Parallel()
	says(t, exitUsage, "--listen", "web", "--listen=8379")
	says(t, exitFailed, "cannot be reached", "web", "--listen=127.0.0.1:0", "--from=unix:///nowhere", "--dial-timeout=100ms")
}

func TestWebOffersNoChangeOfImmutableFields(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const claim, secret = "/registry/persistentvolumeclaims/shop/c", "/registry/secrets/shop/s"
	for _, volume := range []string{"old", "new", "new"} { // 2 to 4
		s.object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+volume+`"}`)
	}
	for _, value := range []string{"b2xk", "bmV3", "bmV3"} { // 5 to 7
		s.object(secret, "v1", "Secret", "", `,"immutable":true,"data":{"p":"`+value+`"}`)
	}
	v := visit(t, s.endpoint)
	for version, want := range map[string]bool{"2&key=" + claim: false, "3&key=" + claim: true, "5&key=" + secret: false, "6&key=" + secret: true} {
		if text := v.get("/object?revision=" + version); strings.Contains(text, "kubectl replace") != want {
			t.Errorf("revision %s: want a command: %t:\n%s", version, want, text)
		}
	}
}
