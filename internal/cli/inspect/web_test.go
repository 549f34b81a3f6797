package inspect_test

import (
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestWeb(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, b, secret = "/registry/configmaps/shop/a", "/registry/configmaps/shop/it's b", "/registry/secrets/shop/s"
	s.Object(a, "v1", "ConfigMap", managed("one", "01"), `,"data":{"k":"old"}`) // 2
	s.Object(a, "v1", "ConfigMap", managed("two", "02"), `,"data":{"k":"new"}`)
	s.Object(b, "v1", "ConfigMap", managed(), `,"data":{"k":"gone"}`) // 4
	s.Remove(b)
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0"}`) // 6
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"b3RoZXI="}`)
	s.Set("/config/app", "plain\x1b[31m") // 8
	undeletes := regexp.MustCompile(`(keelson undelete .*) (--apply|\| kubectl replace -f -)`)
	check := func(v *clitest.Visitor, from string) {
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
			text := v.Get(tt.path)
			if !strings.Contains(strings.ReplaceAll(text, "data.", ""), tt.want) || strings.Contains(text, "c2VjcmV0") {
				t.Errorf("%s, %s has no %q:\n%s", from, tt.path, tt.want, text)
			}
		}
		for path, want := range map[string]string{
			"/object?key=" + url.QueryEscape(b): "k: gone", "/object?revision=2&key=" + a: "k: old", "/object?revision=6&key=" + secret: "p: c2VjcmV0",
		} {
			found := undeletes.FindStringSubmatch(v.Get(path))
			if found == nil {
				t.Errorf("%s, %s has no command", from, path)
				continue
			}
			if found[2] == "--apply" { // without an API server, print what it would be sent
				found[1] += " --show-secrets"
			}
			shell := clitest.Command(t.TempDir())
			shell.Path, shell.Args = "/bin/sh", []string{"sh", "-c", `keelson() { "$0" "$@"; }; ` + found[1], os.Args[0]}
			if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v, and no %q:\n%s", found[0], err, want, out)
			}
		}
	}
	live := clitest.Visit(t, s.Endpoint)
	check(live, s.Endpoint)
	if text := live.Get("/object?key=" + a); undeletes.MatchString(text) {
		t.Errorf("what is there needs no undelete:\n%s", text)
	}
	if text := clitest.Visit(t, s.Endpoint, "--show-secrets").Get("/object?key=" + secret); !strings.Contains(text, "p: b3RoZXI=") {
		t.Errorf("--show-secrets shows none:\n%s", text)
	}
	s.Object("/registry/configmaps/shop/later", "v1", "ConfigMap", managed("three", "01"), "")
	for deadline := time.Now().Add(time.Minute); live.Get("/revision") != "9"; {
		if time.Now().After(deadline) {
			t.Fatal("the page does not follow the server")
		}
	}
	if text := live.Get("/changes"); !strings.Contains(text, "configmap/later") {
		t.Errorf("a new object is not among the changes:\n%s", text)
	}
	s.Remove("/registry/configmaps/shop/later")
	s.Stop()
	check(clitest.Visit(t, s.Dir), s.Dir)
}

func TestWebRefuses(t *testing.T) {
	t.Parallel()
	clitest.PrintsLine(t, clitest.ExitUsage, "--listen", "web", "--listen=8379")
	clitest.PrintsLine(t, clitest.ExitFailed, "cannot be reached", "web", "--listen=127.0.0.1:0", "--from=unix:///nowhere", "--dial-timeout=100ms")
}

func TestWebOffersNoChangeOfImmutableFields(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const claim, secret = "/registry/persistentvolumeclaims/shop/c", "/registry/secrets/shop/s"
	for _, volume := range []string{"old", "new", "new"} { // 2 to 4
		s.Object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+volume+`"}`)
	}
	for _, value := range []string{"b2xk", "bmV3", "bmV3"} { // 5 to 7
		s.Object(secret, "v1", "Secret", "", `,"immutable":true,"data":{"p":"`+value+`"}`)
	}
	v := clitest.Visit(t, s.Endpoint)
	for version, want := range map[string]bool{"2&key=" + claim: false, "3&key=" + claim: true, "5&key=" + secret: false, "6&key=" + secret: true} {
		if text := v.Get("/object?revision=" + version); strings.Contains(text, "kubectl replace") != want {
			t.Errorf("revision %s: want a command: %t:\n%s", version, want, text)
		}
	}
}
