package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// browser is a headless Chromium, behind the WebDriver protocol.
type browser struct {
	t   *testing.T
	url string
}

type params = map[string]any

func startBrowser(t *testing.T) *browser {
	dir, address := harness.TempDir(t), harness.FreeAddress(t)
	_, port, _ := net.SplitHostPort(address)
	harness.StartProcess(t, dir, "chromedriver", "chromedriver", "--port="+port)
	b := &browser{t, "http://" + address}
	harness.Eventually(t, "chromedriver listens", func() bool { return b.try(http.MethodGet, "/status", nil, nil) == nil })
	flags := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--hide-scrollbars", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir=" + dir + "/profile",
	}
	if os.Geteuid() == 0 {
		flags = append(flags, "--no-sandbox")
	}
	var session struct{ SessionID string }
	b.post("/session", params{"capabilities": params{"alwaysMatch": params{"goog:chromeOptions": params{"args": flags}}}}, &session)
	b.url += "/session/" + session.SessionID
	t.Cleanup(func() { _ = b.try(http.MethodDelete, "", nil, nil) })
	return b
}

func (b *browser) try(method, path string, body params, result any) error {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body)
	}
	req, err := http.NewRequest(method, b.url+path, bytes.NewReader(text))
	testaid.Must(b.t, err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var answer struct{ Value json.RawMessage }
	testaid.Must(b.t, json.NewDecoder(resp.Body).Decode(&answer))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %.300s", path, text, answer.Value)
	}
	return json.Unmarshal(answer.Value, &result)
}

func (b *browser) post(path string, body params, result any) {
	b.t.Helper()
	testaid.Must(b.t, b.try(http.MethodPost, path, body, result))
}

func (b *browser) emulate(command string, p params) {
	b.post("/goog/cdp/execute", params{"cmd": "Emulation." + command, "params": p}, nil)
}

func (b *browser) resize(width, height int) {
	b.emulate("setDeviceMetricsOverride", params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

// value evaluates an expression, in which $ finds an element. It returns the error of a page that is still loading as text.
func (b *browser) value(expression string) (text string) {
	script := "const $ = (s) => document.querySelector(s); return String(" + expression + ")"
	if err := b.try(http.MethodPost, "/execute/sync", params{"script": script, "args": []any{}}, &text); err != nil {
		return err.Error()
	}
	return text
}

// shows waits for the visible text of an element, as in testaid.Shows.
func (b *browser) shows(selector string, want ...string) {
	b.t.Helper()
	var text string
	defer func() {
		if b.t.Failed() {
			b.t.Log(text)
		}
	}()
	harness.Eventually(b.t, fmt.Sprintf("%s shows %q", selector, want), func() bool {
		text = b.value("$('" + selector + "').innerText")
		return testaid.Shows(b.t, text, want...)
	})
}

// is waits until an expression has a value.
func (b *browser) is(expression, want string) {
	b.t.Helper()
	var got string
	defer func() {
		if got != want {
			b.t.Logf("it is %q", got)
		}
	}()
	harness.Eventually(b.t, fmt.Sprintf("%s is %q", expression, want), func() bool {
		got = b.value(expression)
		return got == want
	})
}

// open loads a page of the web UI.
func (b *browser) open(page string) {
	b.t.Helper()
	b.post("/url", params{"url": b.value(fmt.Sprintf("new URL(%q, location)", page))}, nil)
}

// WebDriver's codes for keys.
const (
	keyTab    = "\ue004"
	keyEnter  = "\ue007"
	keyEscape = "\ue00c"
	keyLeft   = "\ue012"
	keyRight  = "\ue014"
	keyDown   = "\ue015"
)

// press types keys wherever the focus is.
func (b *browser) press(keys string) {
	b.t.Helper()
	b.is("document.readyState", "complete") // the text appears before the scripts have run
	var actions []params
	for _, key := range keys {
		actions = append(actions, params{"type": "keyDown", "value": string(key)}, params{"type": "keyUp", "value": string(key)})
	}
	b.post("/actions", params{"actions": []params{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}

// onScreen waits until the middle of each element is in the window, and not covered.
func (b *browser) onScreen(selectors ...string) {
	b.t.Helper()
	const seen = "((e, r = e.getBoundingClientRect()) => e.contains(document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2)))"
	for _, selector := range selectors {
		b.is(seen+"($('"+selector+"'))", "true")
	}
}

// screenshot saves a picture into $KEELSON_SCREENSHOTS, if that is set.
func (b *browser) screenshot(name string) {
	if dir := os.Getenv("KEELSON_SCREENSHOTS"); dir != "" {
		var image []byte
		testaid.Must(b.t, b.try(http.MethodGet, "/screenshot", nil, &image))
		testaid.Must(b.t, os.WriteFile(filepath.Join(dir, name+".png"), image, 0o600))
	}
}

// click retries, because the page may still be loading.
func (b *browser) click(xpath string) {
	b.t.Helper()
	harness.Eventually(b.t, "a click on "+xpath, func() bool {
		var element map[string]string
		err := b.try(http.MethodPost, "/element", params{"using": "xpath", "value": xpath}, &element)
		for _, id := range element {
			err = b.try(http.MethodPost, "/element/"+id+"/click", params{}, nil)
		}
		return err == nil
	})
}

// inEachLook calls check in light and dark mode and on a phone, and saves screenshots.
func (b *browser) inEachLook(page string, check func()) {
	b.t.Helper()
	for _, look := range []struct {
		name, scheme  string
		width, height int
	}{{"phone", "light", 375, 1700}, {"dark", "dark", 1280, 1140}, {"light", "light", 1280, 1140}} {
		b.resize(look.width, look.height)
		b.emulate("setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": look.scheme}}})
		const cutOff = "[...document.querySelectorAll('main *')].filter((e) => e.getBoundingClientRect().right > innerWidth).map((e) => e.outerHTML)"
		if found := b.value(cutOff); found != "" {
			b.t.Errorf("%s, %s: this is cut off: %.300s", page, look.name, found)
		}
		check()
		b.value("scrollTo(0, 0)")
		b.screenshot(page + "-" + look.name)
	}
}
