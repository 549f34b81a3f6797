package continuous

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/testaid"
)

// filled returns a backup with a full copy, a merged object and three log objects.
func filled(t *testing.T) (*server, *memBucket) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	for i := range 7 {
		s.put(fmt.Sprint("key", i%3), fmt.Sprint(i))
		if testaid.Must(t, s.flush()); i == 0 || i == 4 {
			s.sync()
		}
	}
	return s, m
}

// Damage to any object leaves the result right, or is an error whose advice works.
func TestDamage(t *testing.T) {
	s, m := filled(t)
	_, other := filled(t)
	intact, names := m.objects, m.names("t0")
	advice := regexp.MustCompile(`--timeline=1 --revision=(\d+)`)
	for i, name := range names {
		next := names[(i+1)%len(names)]
		for kind, damage := range map[string]func(){
			"missing":   func() { delete(m.objects, name) },
			"empty":     func() { m.objects[name] = nil },
			"truncated": func() { m.objects[name] = intact[name][:len(intact[name])-9] },
			"first frame only": func() {
				frames, _ := parseFrames(name, intact[name])
				m.objects[name] = frames[0].encode()
			},
			"flipped": func() {
				m.objects[name] = append([]byte(nil), intact[name]...)
				m.objects[name][len(intact[name])-9] ^= 1
			},
			"foreign":   func() { m.objects[name] = other.objects[name] },
			"reordered": func() { m.objects[name], m.objects[next] = intact[next], intact[name] },
		} {
			if kind == "missing" && name == m.names("-log-")[2] {
				continue // the same as a server that died a moment earlier
			}
			m.objects = maps.Clone(intact)
			damage()
			src, err := read(t, m, s.Keys, Query{})
			switch found := advice.FindStringSubmatch(fmt.Sprint(err)); {
			case err == nil:
				if got := dump(t, src); got != s.live() {
					t.Errorf("%s is %s, and the backup restores\n%s", name, kind, got)
				}
			case found != nil:
				revision, _ := strconv.ParseInt(found[1], 10, 64)
				s.expect(Query{Timeline: 1, Revision: revision}, s.states[revision])
			case !errors.Is(err, errBadCopy):
				expectError(t, err, "no complete full copy")
			}
			m.objects = intact
		}
	}
}

func TestServerRepairsDamage(t *testing.T) {
	for _, part := range []string{"-log-", "-merged-", "-p1.0", "-full-"} {
		s, m := filled(t)
		delete(m.objects, m.names(part)[0])
		if err := errors.Join(s.flush(), s.keeper.round(t.Context())); err != nil && !errors.Is(err, errDamaged) { // the proof fails
			t.Fatal(err)
		}
		s.expect(Query{}, s.live())
	}
}

func TestDamagedFullCopyIsBypassed(t *testing.T) {
	s, m := filled(t)
	s.clock.Add(day)
	s.sync()
	m.objects[m.names("-p1.0")[1]] = nil
	src, err := read(t, m, s.Keys, Query{})
	testaid.Must(t, err)
	if len(src.Warnings) != 1 || dump(t, src) != s.live() {
		t.Errorf("warnings: %q", src.Warnings)
	}
}

// Valid checksums around wrong content are found only by the hash.
func TestProofFindsWrongContent(t *testing.T) {
	s, m := filled(t)
	name := m.names("-log-")[2]
	frames, err := parseFrames(name, m.objects[name])
	testaid.Must(t, err)
	var payload []byte
	testaid.Must(t, new(decoder).each(name, frames[0].body, func(r *eventlog.Record) error {
		r.Value = []byte("wrong")
		payload = segment.Append(payload, r)
		return nil
	}))
	m.objects[name] = frame{frames[0].header, segment.Seal(payload)}.encode()
	s.clock.Add(day)
	expectError(t, s.keeper.round(t.Context()), "but the live data had")
	s.expect(Query{}, s.live())
}

func TestNewerFormatIsNotDamage(t *testing.T) {
	data := frame{}.encode()
	data[prefixBytes+len(`{"format":`)] = '2'
	data = binary.BigEndian.AppendUint32(data[:len(data)-4], crc32.Checksum(data[:len(data)-4], castagnoli))
	_, err := parseFrames("x", data)
	if expectError(t, err, "use a newer keelson"); errors.Is(err, errDamaged) {
		t.Error(err)
	}
}

// FuzzObject parses the input as a name, as an object, and as the payload behind valid checksums.
func FuzzObject(f *testing.F) {
	payload := segment.Append(nil, &eventlog.Record{Kind: eventlog.KindPut, Key: []byte("k"), Value: []byte("v"), Seq: 1, Position: 1})
	payload = segment.Append(payload, &eventlog.Record{Kind: eventlog.KindRoleDelete, Key: []byte("r"), Seq: 2, Position: 2, Version: 2})
	object := frame{header{ID: "x", End: point{Position: 2}}, segment.Seal(payload)}.encode()
	for _, seed := range [][]byte{payload, object, append(object, object...), []byte(fullCopy{parts: 1}.part(0)), fmt.Appendf(nil, mergedName, 1, 2, 3)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		parseListing(map[string]int64{string(data): 1}).expired(time.Time{}, 0)
		frames, err := parseFrames("x", data)
		if err == nil && len(frames) == 0 {
			t.Error("no frames and no error")
		}
		for _, f := range append(frames, frame{body: segment.Seal(data)}) {
			err := new(decoder).each("x", f.body, newReplay(1).apply)
			if err != nil && !errors.Is(err, errDamaged) && !errors.Is(err, eventlog.ErrCorrupt) {
				t.Error(err)
			}
		}
	})
}
