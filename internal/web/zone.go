package web

import (
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	template "github.com/DataDog/datadog-agent/pkg/template/html"
)

// zoneCookie is set by page.js. It has the name of the reader's time zone and its offset in minutes, as in Asia/Tokyo|540.
const zoneCookie = "keelson-zone"

// zone renders pages in a reader's time zone.
type zone struct {
	cookie    string
	location  *time.Location
	templates *template.Template
}

var lastZone atomic.Pointer[zone]

// zoneOf returns UTC for a reader without JavaScript.
func zoneOf(r *http.Request) *zone {
	z := &zone{location: time.UTC}
	if cookie, err := r.Cookie(zoneCookie); err == nil {
		z.cookie = cookie.Value
	}
	if last := lastZone.Load(); last != nil && last.cookie == z.cookie {
		return last
	}
	name, offset, _ := strings.Cut(z.cookie, "|")
	if location, err := time.LoadLocation(name); err == nil {
		z.location = location
	} else if minutes, err := strconv.Atoi(offset); err == nil { // this machine may have no zone database
		z.location = time.FixedZone("", minutes*60)
	}
	z.templates = parseTemplates(z)
	lastZone.Store(z)
	return z
}

func (z *zone) name(at time.Time) string { return at.In(z.location).Format("MST") }

func (z *zone) clock(at time.Time) string { return at.In(z.location).Format(time.DateTime) }

// clockAfter is clock without the date, if that is the date of earlier.
func (z *zone) clockAfter(earlier, at time.Time) string {
	return strings.TrimPrefix(z.clock(at), earlier.In(z.location).Format(time.DateOnly+" "))
}
