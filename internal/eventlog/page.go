package eventlog

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// pageRecords is the largest number of records on a page. It matters for records
// without keys and values.
const pageRecords = 4096

// Page is memory for the records that a Scan shows at one time. It is reused for the
// next ones.
type Page struct {
	records []Record
	data    []byte // their keys and values
}

// Add verifies the record of a row, and adds a copy of it to the page. An empty key
// means no key, and a nil value means no value.
func (p *Page) Add(seq int64, header, key, value []byte) error {
	r := Record{Seq: seq}
	if len(key) > 0 {
		r.Key = p.clone(key)
	}
	h, err := DecodeHeader(header, &r)
	if err != nil {
		return err
	}
	if err := checkValue(&r, h, value); err != nil {
		return err
	}
	if value != nil {
		r.Value = p.clone(value)
	}
	p.records = append(p.records, r)
	return nil
}

// clone copies b into the page. If the buffer has to grow, earlier records keep the old
// one.
func (p *Page) clone(b []byte) []byte {
	if p.data == nil {
		p.data = make([]byte, 0, ScanBytes+ScanBytes/8) // the last record may go beyond ScanBytes
	}
	start := len(p.data)
	p.data = append(p.data, b...)
	return p.data[start:len(p.data):len(p.data)]
}

// Full reports whether the page is full.
func (p *Page) Full() bool { return len(p.data) >= ScanBytes || len(p.records) >= pageRecords }

// EachPage is Scan.Records for drivers: it calls fn with the records up to seq through.
// read fills an empty page with the records from a seq on. While fn uses one page, read
// fills the next one. It waits for fn instead if ahead returns false, because others
// need the processors more. ahead is called for each page.
func EachPage(
	ctx context.Context, through int64, read func(ctx context.Context, p *Page, from int64) error, ahead func() bool, fn func([]Record) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pages [2]Page
	err := read(ctx, &pages[0], 0)
	for i := 0; err == nil && len(pages[i].records) > 0; i = 1 - i {
		records, next := pages[i].records, &pages[1-i]
		from := records[len(records)-1].Seq + 1
		next.records, next.data = next.records[:0], next.data[:0]
		switch {
		case from > through:
			return fn(records)
		case !ahead():
			if err = fn(records); err == nil {
				err = read(ctx, next, from)
			}
		default:
			var group errgroup.Group
			group.Go(func() error { return read(ctx, next, from) })
			if err := fn(records); err != nil {
				cancel()
				_ = group.Wait() // the error comes from the cancellation
				return err
			}
			err = group.Wait()
		}
	}
	return err
}
