package simulation

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/backup/inventory"
)

// The bucket's address is reserved for documentation.
const (
	bucketIP       = "198.51.100.1"
	bucketAddress  = bucketIP + ":9000"
	bucketName     = "backups"
	snapshotPrefix = "snapshots/"
	logPrefix      = "log/"
)

// bucket is an S3 server that checks the rules about backups as they are written and deleted.
type bucket struct {
	w       *world
	adapter *adapter
	objects *s3mem.Backend
	api     http.Handler
	refuses int // while positive, it answers with 503

	foreign  map[string]bool     // the names of objects that stray machines have written
	uploader map[string]*machine // of each object, by name

	keeps   int        // how many snapshots must stay
	shipper *machine   // of the newest part of the continuous backup
	claims  []*machine // that have claimed the continuous backup since the shipper last changed
	late    []*machine // that were superseded, and may still complete the one upload that they had in flight
}

func newBucket(w *world) *bucket {
	b := &bucket{w: w, adapter: newAdapter(), objects: s3mem.New(), keeps: w.retention, foreign: map[string]bool{}}
	b.uploader = map[string]*machine{}
	check(b.objects.CreateBucket(bucketName))
	b.api = gofakes3.New(b.objects, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	w.net.plug(b.adapter, netip.MustParseAddr(bucketIP))
	l := must((&sockets{net: w.net, adapter: b.adapter}).Listen(context.Background(), net.ListenConfig{}, "tcp", bucketAddress))
	go func() { check(http.Serve(l, b)) }()
	return b
}

func (b *bucket) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client is gone
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	answer := httptest.NewRecorder()
	b.w.locked(func() { b.serve(answer, r) })
	for name, values := range answer.Header() {
		out.Header()[name] = values
	}
	out.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(out)
}

var (
	claimName = regexp.MustCompile(`/` + logPrefix + `writer-\d+$`)
	partName  = regexp.MustCompile(`/` + logPrefix + `t\d+-log-\d+`)
)

func (b *bucket) serve(answer *httptest.ResponseRecorder, r *http.Request) {
	if b.refuses > 0 {
		answer.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	deletes := r.Method == http.MethodDelete || r.URL.Query().Has("delete")
	before := 0
	if deletes {
		before = b.snapshots()
	}
	b.api.ServeHTTP(answer, r)
	from := netip.MustParseAddrPort(r.RemoteAddr).Addr()
	i := slices.IndexFunc(b.w.machines, func(m *machine) bool { return m.ip == from })
	if i < 0 || answer.Code >= http.StatusMultipleChoices {
		return
	}
	if r.Method == http.MethodPut {
		b.uploader[path.Base(r.URL.Path)] = b.w.machines[i]
	}
	switch m := b.w.machines[i]; {
	case deletes && b.snapshots() < min(before, b.keeps) && !b.withdraws(m, path.Base(r.URL.Path)):
		b.w.fail(ruleRetention, "%s has deleted a snapshot, so %d are left, and the operator keeps %d", m, b.snapshots(), b.keeps)
	case r.Method != http.MethodPut:
	case claimName.MatchString(r.URL.Path):
		b.claims = append(b.claims, m)
	case partName.MatchString(r.URL.Path):
		b.shipped(m, path.Base(r.URL.Path))
	case m.role == stray || m.role == outlived && m.on:
		b.foreign[path.Base(r.URL.Path)] = true
	}
}

// withdraws reports whether m deletes an upload of its own that it has not called a backup.
// A server does that if it stops, or loses the link, before it has read the upload back.
func (b *bucket) withdraws(m *machine, name string) bool {
	return b.uploader[name] == m && !bytes.Contains(must(os.ReadFile(m.logFile())), []byte(`"name":"`+name))
}

// shipped checks that the writer of the continuous backup changes only with a claim, and never to a copy of a running site.
// Nobody can recall a request, so a link that heals may deliver a superseded writer's last upload.
func (b *bucket) shipped(m *machine, name string) {
	if m.role == stray || m.role == outlived && m.on {
		b.w.fail(ruleOneShipper, "%s, which is only a copy, has written %s", m, name)
	}
	if m == b.shipper {
		return
	}
	i := slices.Index(b.claims, m)
	if late := slices.Index(b.late, m); i < 0 && late >= 0 {
		b.late = slices.Delete(b.late, late, late+1)
		return
	}
	if i < 0 {
		b.w.fail(ruleOneShipper, "%s has written %s without a claim, after %s had taken over", m, name, b.shipper)
	}
	b.late = append(slices.Concat(b.late, b.claims[:i]), b.shipper)
	b.shipper, b.claims = m, b.claims[i+1:]
}

func (b *bucket) snapshots() (count int) {
	for _, object := range must(b.objects.ListBucket(bucketName, nil, gofakes3.ListBucketPage{})).Contents {
		name, inPrefix := strings.CutPrefix(object.Key, snapshotPrefix)
		if _, isSnapshot := inventory.ParseFile(name); inPrefix && isSnapshot {
			count++
		}
	}
	return count
}
