package operations

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Warning sums up the Warning Events with one reason in a namespace.
type Warning struct {
	Namespace, Reason string
	First, Last       time.Time
	Count             int64

	Key, Object, Message string // of the Event that began last
	began                time.Time
}

// Warnings returns the warnings of a period, in the order in which they began. It reads the store's namespace,
// and finds only Events that have not expired: the history does not keep them.
func Warnings(ctx context.Context, o *query.Store, since, until time.Time) ([]*Warning, error) {
	prefix, short := o.Prefix+"events/", *o
	if !o.AllNamespaces {
		prefix += o.Namespace + "/"
	}
	short.SkipManaged = true
	found := make(map[[2]string]*Warning)
	err := o.Live(ctx, past.In(past.Prefix(prefix)), 0, func(v *past.Version) error {
		if !bytes.Contains(v.Value, []byte("Warning")) && !bytes.HasPrefix(v.Value, []byte("k8s:enc:")) { // spares decoding most
			return nil
		}
		w := warningOf(short.Peek(v))
		if w == nil || w.Last.Before(since) || !until.IsZero() && w.First.After(until) {
			return nil
		}
		id := [2]string{w.Namespace, w.Reason}
		found[id] = w.with(found[id])
		return nil
	})
	if query.Denied(err) {
		err = nil
	}
	return slices.SortedFunc(maps.Values(found), func(a, b *Warning) int { return cmp.Or(a.First.Compare(b.First), cmp.Compare(a.Key, b.Key)) }), err
}

// warningOf reads both generations of Events, which have their times and counts in different fields.
func warningOf(e *query.Entry) *Warning {
	fields := e.Object.Fields
	if e.Object.Kind() != "Event" || nested.String(fields, "type") != "Warning" {
		return nil
	}
	text := func(path ...string) string { return nested.String(fields, path...) }
	first := cmp.Or(text("firstTimestamp"), text("eventTime"), text("metadata", "creationTimestamp"))
	return &Warning{
		Namespace: e.Namespace, Reason: text("reason"), Key: e.Key, Message: strings.TrimSpace(text("message")),
		Object: strings.ToLower(text("involvedObject", "kind")) + "/" + text("involvedObject", "name"),
		First:  query.ParseTime(first), began: query.ParseTime(first),
		Last:  query.ParseTime(cmp.Or(text("series", "lastObservedTime"), text("lastTimestamp"), first)),
		Count: max(nested.Get[int64](fields, "count"), nested.Get[int64](fields, "series", "count"), 1),
	}
}

func (w *Warning) with(other *Warning) *Warning {
	if other == nil {
		return w
	}
	if other.began.After(w.began) {
		w, other = other, w
	}
	w.Count += other.Count
	if other.First.Before(w.First) {
		w.First = other.First
	}
	if other.Last.After(w.Last) {
		w.Last = other.Last
	}
	return w
}
