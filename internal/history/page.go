package history

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

const (
	// The values of a page are read in their stored order, so a larger page decompresses fewer blocks twice.
	pageBytes     = 2 << 20
	responseBytes = 256 << 10
	itemOverhead  = 256
)

// item is a version to send.
type item struct {
	key      string
	version  pack.Version
	before   *pack.Version // if its value is to be sent
	detail   detail
	turnover bool

	subresource bool // see historypb.Version.StatusSubresource
}

func newItem(key string, versions []pack.Version, i int, d detail, before bool) *item {
	it := &item{key: key, version: versions[i], detail: d}
	it.subresource = it.version.Is(pack.Status) && statusOnly(versions, i)
	it.version.Flags |= pack.Status.If(statusOnly(versions, i))
	if i > 0 && !versions[i-1].Is(pack.Deleted) {
		it.turnover = it.version.Is(pack.Deleted) && versions[i-1].Is(pack.Turnover)
		if before && d == full {
			it.before = new(versions[i-1])
		}
	}
	return it
}

// page collects versions, and sends them with their values.
type page struct {
	history *pack.History
	send    func(*historypb.VersionsResponse) error
	values  pack.Values

	versions []*historypb.Version
	missing  map[*pack.Pack][]blank // nil is the log
	bytes    int
}

// blank is a value to read into a message.
type blank struct {
	*pack.Version
	message *historypb.Version
	before  bool
}

func (b blank) fill(r *eventlog.Record) {
	if b.before {
		b.message.Before = r.Value
	} else {
		b.message.Value, b.message.CreateRevision, b.message.Lease = r.Value, r.CreateRevision, r.Lease
	}
}

func (p *page) add(it *item) error {
	v := &it.version
	m := &historypb.Version{
		Key: []byte(it.key), ModRevision: v.Revision, Time: v.Time, Deleted: v.Is(pack.Deleted),
		Brief: it.detail != full, Status: v.Is(pack.Status), Deleting: v.Is(pack.Deleting), Turnover: it.turnover || v.Is(pack.Turnover),
		Writer: []byte(v.Writer), Size: v.Size, StatusSubresource: it.subresource,
	}
	if v.Is(pack.Created) {
		m.CreateRevision = v.Revision
	}
	if v.Thinned > 0 {
		m.Thinned, m.ThinnedUntil, m.Purged = int64(v.Thinned), v.Last, v.Is(pack.Purged)
	}
	if it.detail != brief && !m.Deleted {
		p.want(blank{v, m, false})
	}
	if it.before != nil {
		p.want(blank{it.before, m, true})
	}
	p.versions = append(p.versions, m)
	if p.bytes += len(it.key) + itemOverhead; p.bytes >= pageBytes {
		return p.flush()
	}
	return nil
}

func (p *page) want(b blank) {
	if p.missing == nil {
		p.missing = make(map[*pack.Pack][]blank)
	}
	p.missing[b.Pack] = append(p.missing[b.Pack], b)
	p.bytes += int(b.Size)
}

func (p *page) flush() error {
	groups := slices.Collect(maps.Values(p.missing))
	var packed []*pack.Version
	for _, blanks := range groups {
		slices.SortFunc(blanks, func(a, b blank) int { return cmp.Compare(a.Ref, b.Ref) })
		for _, b := range blanks {
			if b.Pack != nil {
				packed = append(packed, b.Version)
			}
		}
	}
	p.values.Expect(packed)
	for _, blanks := range groups {
		if err := p.read(blanks); err != nil {
			return err
		}
	}
	versions := p.versions
	p.versions, p.missing, p.bytes = nil, nil, 0
	first, size := 0, 0
	for i, m := range versions {
		if size += len(m.Key) + len(m.Value) + len(m.Before); size < responseBytes && i < len(versions)-1 {
			continue
		}
		if err := p.send(&historypb.VersionsResponse{Versions: versions[first : i+1]}); err != nil {
			return err
		}
		first, size = i+1, 0
	}
	return nil
}

// read fills the sorted blanks of one pack, or of the log.
func (p *page) read(blanks []blank) error {
	records, err := p.records(slices.CompactFunc(slices.Clone(blanks), func(a, b blank) bool { return a.Ref == b.Ref }))
	if err != nil {
		return err
	}
	for i, b := range blanks {
		if i > 0 && b.Ref != blanks[i-1].Ref {
			records = records[1:]
		}
		b.fill(&records[0])
	}
	return nil
}

func (p *page) records(blanks []blank) ([]eventlog.Record, error) {
	if blanks[0].Pack == nil {
		refs := make([]int64, len(blanks))
		for i, b := range blanks {
			refs[i] = b.Ref
		}
		return p.history.Read(refs)
	}
	records := make([]eventlog.Record, len(blanks))
	for i, b := range blanks {
		r, err := p.values.Read(b.Version)
		if err != nil {
			return nil, err
		}
		r.Value = bytes.Clone(r.Value)
		records[i] = r
	}
	return records, nil
}
