package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// event has the fields of an audit.k8s.io/v1 Event that a match needs.
type event struct {
	AuditID, Stage, Verb, RequestURI, UserAgent string

	User, ImpersonatedUser struct{ Username string }
	ObjectRef              struct {
		Object
		Subresource string
	}
	ResponseStatus struct{ Code int }

	RequestReceivedTimestamp, StageTimestamp time.Time
}

// parse returns nil unless the line has an event. It ignores a prefix, such as a container runtime adds.
func parse(line []byte) *event {
	e := new(event)
	if json.Unmarshal(line[max(bytes.IndexByte(line, '{'), 0):], e) != nil || e.AuditID == "" || e.StageTimestamp.IsZero() {
		return nil
	}
	return e
}

// peek returns the string after a field's name, or nil if the line is formatted differently. It is 50 times as fast as parse.
func peek(line []byte, name string) []byte {
	_, rest, _ := bytes.Cut(line, []byte(name))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return value
}

var writeVerbs = []string{"create", "update", "patch", "delete", "deletecollection"}

// request is a request that may have written.
type request struct {
	Object
	id                         string
	user                       User
	verb, subresource, manager string
	code                       int
	received, completed        time.Time
}

// request returns nil for a read, a dry run or a refusal. kubectl asks for the dry run of a deletion in the
// body, which is not logged. Such a request has no write, and at worst makes a simultaneous one uncertain.
func (e *event) request() *request {
	_, parameters, _ := strings.Cut(e.RequestURI, "?")
	query, _ := url.ParseQuery(parameters) // the API server also skips what is malformed
	code := e.ResponseStatus.Code
	refused := code >= http.StatusMultipleChoices && code < http.StatusInternalServerError
	if e.Stage == "RequestReceived" || !slices.Contains(writeVerbs, e.Verb) || query.Has("dryRun") || refused {
		return nil
	}
	program, _, _ := strings.Cut(e.UserAgent, "/")
	r := &request{
		Object: e.ObjectRef.Object, user: User{e.User.Username, e.ImpersonatedUser.Username},
		verb: e.Verb, subresource: e.ObjectRef.Subresource, manager: cmp.Or(query.Get("fieldManager"), program),
		code: code, received: e.RequestReceivedTimestamp, completed: e.StageTimestamp,
	}
	r.id = e.AuditID + r.received.String() // a client may choose the ID
	if r.Group == "" && r.Resource == "namespaces" {
		r.Namespace = "" // the event repeats the name there
	}
	switch {
	case r.subresource == "eviction":
		r.verb = "delete"
	case r.subresource == "binding":
		r.verb = "update"
	case r.verb == "create" && r.subresource != "", r.subresource == "proxy": // such as token or exec
		return nil
	case r.code == http.StatusCreated: // as server-side apply does
		r.verb = "create"
	}
	return r
}

// succeeded is false if the outcome is unknown, as after a timeout.
func (r *request) succeeded() bool {
	return r.code >= http.StatusOK && r.code < http.StatusMultipleChoices
}
