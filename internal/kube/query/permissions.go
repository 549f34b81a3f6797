package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/history/past"
)

// Denied reports whether err means that the user may not read a range.
func Denied(err error) bool { return errors.Is(err, rpctypes.ErrPermissionDenied) }

// Restrict limits r to the readable ranges, which must be merged. notify is told when a read leaves keys out.
func Restrict(r past.Reader, readable []past.Range, notify func(text string)) past.Reader {
	return &restrictedReader{r, readable, notify}
}

// MayRead reports whether the user may read a key.
func (o *Store) MayRead(key string) bool {
	return o.Readable == nil || slices.ContainsFunc(o.Readable, func(part past.Range) bool { return part.Has([]byte(key)) })
}

// MergeRanges returns the same keys as sorted ranges that do not touch.
func MergeRanges(ranges []past.Range) (all []past.Range) {
	slices.SortFunc(ranges, func(a, b past.Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range ranges {
		last := len(all) - 1
		switch {
		case last < 0 || all[last].End != "" && all[last].End < r.From:
			all = append(all, r)
		case endsBefore(all[last], r):
			all[last].End = r.End
		}
	}
	return all
}

func endsBefore(a, b past.Range) bool { return a.End != "" && (b.End == "" || a.End < b.End) }

// restrictedReader is a reader for a user who may read only some keys. It narrows each range to
// those keys, and says so. A range without any of them is an error.
type restrictedReader struct {
	past.Reader
	readable []past.Range
	notify   func(text string)
}

func (r *restrictedReader) narrow(sel past.Selection) (past.Selection, error) {
	wanted := sel.Ranges
	sel.Ranges = nil
	for _, w := range wanted {
		before := len(sel.Ranges)
		for _, part := range r.readable {
			if part.From = max(part.From, w.From); endsBefore(w, part) {
				part.End = w.End
			}
			if part.End == "" || part.From < part.End {
				sel.Ranges = append(sel.Ranges, part)
			}
		}
		if len(sel.Ranges) == before {
			return sel, fmt.Errorf("%s: %w: this user may read only %s", describeRanges(w), rpctypes.ErrPermissionDenied, describeRanges(r.readable...))
		}
	}
	if !slices.Equal(wanted, sel.Ranges) {
		r.notify(fmt.Sprintf("this user may read only %s: other keys are left out", describeRanges(r.readable...)))
	}
	return sel, nil
}

// Live implements past.Reader.
func (r *restrictedReader) Live(ctx context.Context, sel past.Selection, revision int64, fn func(*past.Version) error) error {
	sel, err := r.narrow(sel)
	if err != nil {
		return err
	}
	return r.Reader.Live(ctx, sel, revision, fn)
}

// Versions implements past.Reader.
func (r *restrictedReader) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	sel, err := r.narrow(sel)
	if err != nil {
		return err
	}
	return r.Reader.Versions(ctx, sel, fn)
}

func describeRanges(ranges ...past.Range) string {
	texts := make([]string, len(ranges))
	for i, r := range ranges {
		switch r {
		case past.Key(r.From):
			texts[i] = r.From
		case past.Prefix(r.From):
			texts[i] = r.From + "*"
		default:
			texts[i] = fmt.Sprintf("[%s, %s)", r.From, r.End)
		}
	}
	return escape(strings.Join(texts, ", "))
}

// CheckRead returns the error that reading the ranges would give, if the user may read nothing in one of them.
func (o *Store) CheckRead(ranges []past.Range) (err error) {
	if r, ok := o.Reader.(*restrictedReader); ok {
		_, err = r.narrow(past.In(ranges...))
	}
	return err
}
