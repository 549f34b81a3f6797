package apiserver

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// visit is a browser on the web UI of a keelson without an API server. The test writes the objects itself.
type visit struct {
	*browser
	server *harness.Server
	web    *harness.Process
	writes int
}

// startVisit stores 20 ConfigMaps in each of two namespaces, and opens the overview.
func startVisit(t *testing.T) *visit {
	v := &visit{browser: startBrowser(t), server: harness.StartServer(t, harness.Keelson, "--history-retention=24h")}
	for i := range 20 {
		v.edit("shop", fmt.Sprint("app-", i))
		v.edit("blog", fmt.Sprint("app-", i))
	}
	v.web = v.login(v.server.Dir, v.server.Endpoint)
	v.shows("#operations", "writer-40")
	return v
}

// login starts keelson web in dir, and opens its address.
func (b *browser) login(dir, endpoint string, args ...string) *harness.Process {
	command := []string{"ETCDCTL_ENDPOINTS=" + endpoint, harness.KeelsonBinary(b.t), "web", "--listen=127.0.0.1:0"}
	web := harness.StartProcess(b.t, dir, "web", "env", append(command, args...)...)
	var address string
	harness.Eventually(b.t, "keelson web prints its address", func() bool {
		address = regexp.MustCompile(`http://.*token.*`).FindString(web.LogTail(10))
		return address != ""
	})
	b.post("/url", params{"url": address}, nil)
	return web
}

// edit writes a ConfigMap as a new program, so that each write is an operation. It returns the program's name.
func (v *visit) edit(namespace, name string) (writer string) {
	v.writes++
	writer = fmt.Sprint("writer-", v.writes)
	value := fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","data":{"n":"%d"},"metadata":{"namespace":%q,"name":%q,"managedFields":`+
		`[{"manager":%q,"operation":"Update","time":%q,"fieldsV1":{"f:data":{"f:n":{}}}}]}}`,
		v.writes, namespace, name, writer, time.Now().UTC().Format(time.RFC3339))
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	request := fmt.Sprintf(`{"key":%q,"value":%q}`, encode("/registry/configmaps/"+namespace+"/"+name), encode(value))
	ctx, cancel := context.WithTimeout(v.t.Context(), time.Minute)
	defer cancel()
	status, body, err := v.server.Do(ctx, http.MethodPost, "/v3/kv/put", request)
	if err != nil || status != http.StatusOK {
		v.t.Fatalf("put: %d %s %v", status, body, err)
	}
	return writer
}

const focusedRow = "document.activeElement.closest('li, tr')?.innerText"

func TestBrowserRefreshKeepsFocusAndSelection(t *testing.T) {
	tier.Scheduled(t, "browser")
	v := startVisit(t)
	v.value("$('.operations li:nth-child(3) a').focus()")
	v.value("getSelection().selectAllChildren($('.operations li:nth-child(3) b'))")
	selected := v.value("getSelection()")
	for range 2 {
		v.shows("#operations", v.edit("shop", "app-0"))
		v.is("getSelection()", selected)
		v.is(focusedRow+"?.includes('writer-38')", "true")
	}
	for range 10 {
		v.edit("shop", "app-0")
	}
	v.shows("#operations", "writer-52", "~writer-38")
	v.is("$('.operations').contains(document.activeElement)", "true")

	// A filter that has the focus keeps its choice, and does not stop the updates.
	v.open("objects")
	v.value("$('select[name=namespace]').focus()")
	v.press(keyDown)
	v.edit("another", "arrival")
	v.shows("#main", "arrival")
	v.is("document.activeElement.value", "blog")
}

func TestBrowserLiveIsTrue(t *testing.T) {
	tier.Scheduled(t, "browser")
	v := startVisit(t)
	v.edit("shop", "app-0")
	v.open("object?revision=2&key=/registry/configmaps/shop/app-0")
	v.click("//code[@id='command']") // selects it
	v.server.Kill()
	v.shows("#state", "the server does not answer")
	v.server.Restart()
	v.is("$('#state').innerText", "live")

	v.open("changes?since=1h")
	v.shows("#state", "as of") // it does not follow the writes
	v.open("objects")
	testaid.Must(t, syscall.Kill(v.web.PID(), syscall.SIGSTOP)) // as when a tunnel hangs
	resume := func() { testaid.Must(t, syscall.Kill(v.web.PID(), syscall.SIGCONT)) }
	defer resume()
	v.shows("#state", "no answer")
	resume()
	v.is("$('#state').innerText", "live")
}

func TestBrowserRecoversFromOutage(t *testing.T) {
	tier.Scheduled(t, "browser")
	v := startVisit(t)
	for page, text := range map[string]string{"changes?since=1h": "writer-40", "object?key=/registry/configmaps/blog/app-7": "writer-16"} {
		v.server.Kill()
		v.shows("#state", "the server does not answer")
		v.open(page)
		v.shows("#main", "The server does not answer")
		v.server.Restart()
		v.shows("#main", text, "~does not answer")
	}
}

func TestBrowserKeyboard(t *testing.T) {
	tier.Scheduled(t, "browser")
	v := startVisit(t)
	for _, keys := range []string{"?", "/?"} {
		v.press(keys)
		v.is("$('#help').open + $('#search').value", "true")
		v.click("//dialog//button[.='Close']")
		v.is("$('#help').open", "false")
	}
	v.press(keyEscape + "jjjjjj")
	v.is(focusedRow+"?.includes('writer-35')", "true")

	// The chart is one tab stop.
	const inChart = "!!document.activeElement.closest('.chart')"
	v.press("]")
	v.is(inChart, "true")
	v.press(keyLeft + keyLeft + keyRight + keyRight + keyTab)
	v.is(inChart, "false")
	v.is("[...document.querySelectorAll('.chart a')].filter((a) => a.tabIndex >= 0).length", "1")

	v.press("[[n")
	v.shows("#operations", "11 to 20 of 40", "writer-30")
	v.press("j" + keyTab + keyEnter)
	v.shows("#undo", "keelson undo -A --revision=30")

	// After a change of page, the keys continue in the same list.
	for i := range 12 {
		v.edit(fmt.Sprintf("team-%02d", i), "app")
	}
	v.open("./?namespaces=2#namespaces")
	v.shows("#namespaces", "11 to 14 of 14")
	v.press("p")
	v.shows("#namespaces", "1 to 10 of 14")

	// Arrow keys pass through the choices of a filter, and Enter applies it.
	v.open("objects")
	v.value("$('select[name=namespace]').focus()")
	v.press(keyDown + keyDown + keyEnter)
	v.shows("h1", "Objects in shop")
	v.press("u")
	v.is("location.search", "")

	v.press("/blog/app-7" + keyEnter)
	v.is(focusedRow+"?.includes('app-7')", "true")
	v.press(keyEnter)
	v.shows(".key", "/registry/configmaps/blog/app-7")
}

// TestBrowserResultsOnScreen clicks far down in long lists.
func TestBrowserResultsOnScreen(t *testing.T) {
	tier.Scheduled(t, "browser")
	v := startVisit(t)
	for range 30 {
		v.edit("shop", "app-0")
	}
	for _, screen := range []struct {
		name          string
		width, height int
	}{{"phone", 390, 660}, {"laptop", 1280, 660}} {
		v.resize(screen.width, screen.height)
		v.open("changes?since=1h")
		v.click("(//a[.='undo from here'])[60]")
		v.onScreen("#command", "#undo h2", ".plan .heading")
		v.screenshot("result-plan-" + screen.name)

		v.open("object?key=/registry/configmaps/shop/app-0")
		v.click("(//a[starts-with(., 'compare with')])[20]")
		v.shows("#main", "Revisions 51 and 52")
		v.onScreen("#command", ".pairs .changed")
		v.is("[...$('.pairs .changed').children].map((side) => getComputedStyle(side, '::before').content)", `"−","+"`)
		v.screenshot("result-diff-" + screen.name)

		for order, heading := range map[string]string{"size": "Size", "last change": "Revision", "age": "Age"} {
			v.open("objects")
			v.click("//a[.='" + order + "']")
			v.is("$('.tools a[aria-current]').innerText", order)
			v.shows("thead", heading)
			v.screenshot("result-" + strings.ToLower(heading) + "-" + screen.name)
		}
	}
}
