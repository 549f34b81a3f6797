package ping

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
)

const (
	maxBody = 4096

	// maxReceipt is the size beyond which markup is a page for people. Services confirm a ping in a few words.
	maxReceipt = 1024

	rateLimited = "the service has dropped the call, because it gets too many for this URL"
)

// interactive matches markup that asks its reader to do something.
var interactive = regexp.MustCompile(`(?i)<(form|input|script|iframe|a)\b|http-equiv=.?refresh|\b(log|sign)[ -]?[io]n\b|password`)

// answer is the response to a call, after any redirects.
type answer struct {
	status            int
	contentType, body string
	asked, reached    *url.URL
}

// refusal returns why the call does not count as delivered, or "". It never quotes the answer, which may repeat the URL.
func (a answer) refusal() string {
	body := strings.TrimSpace(strings.TrimPrefix(a.body, "\uFEFF"))
	var kuma struct{ OK *bool }
	_ = json.Unmarshal([]byte(body), &kuma) // other services leave it nil
	confirmed := strings.EqualFold(body, "OK") || kuma.OK != nil && *kuma.OK
	markup := strings.HasPrefix(body, "<") || strings.Contains(a.contentType, "html") // Healthchecks sends its OK as text/html
	switch {
	case a.status/100 != 2:
		return fmt.Sprintf("the service answers %d %s", a.status, http.StatusText(a.status))
	case confirmed:
		return ""
	case body == "OK (not found)": // Healthchecks gives its refusals the status 200
		return "the service does not know this URL"
	case body == "OK (rate limited)":
		return rateLimited
	case strings.HasPrefix(body, "OK ("), kuma.OK != nil:
		return "the service answers that it has not counted the call"
	case !sameCheck(a.asked, a.reached):
		return "the call is redirected to another page, such as a login page"
	case markup && (len(body) > maxReceipt || interactive.MatchString(body)):
		return "the answer is a web page, such as a login page"
	}
	return ""
}

// sameCheck reports whether a redirect has kept the parts of a URL that can name a check: the end of its path, and its query.
func sameCheck(asked, reached *url.URL) bool {
	if path.Base("/"+asked.Path) != path.Base("/"+reached.Path) {
		return false
	}
	for key, values := range asked.Query() {
		if reached.Query().Get(key) != values[0] {
			return false
		}
	}
	return true
}
