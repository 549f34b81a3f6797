package continuous

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
)

// An object is a sequence of frames, so objects can be merged without a private key. A frame is
//
//	"KLSB" header length(4) body length(4) header body checksum(4)
//
// Numbers are big-endian. The checksum is CRC-32C over the bytes before it. The header is JSON.
// The body is empty or a segment, which age has encrypted if the header names keys.
const (
	magic       = "KLSB"
	format      = 1
	prefixBytes = len(magic) + 8

	// frameBytes is the approximate size of a frame's records before compression.
	frameBytes = 2 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged: an object is missing, or differs from what was written under its name.
var errDamaged = errors.New("the backup is damaged")

func damaged(name, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", errDamaged, name, fmt.Sprintf(format, args...))
}

// point is a position in the log. Batch IDs are random, so equal points have equal histories.
type point struct {
	Position eventlog.Position `json:"position"`
	Batch    string            `json:"batch,omitempty"` // empty if unknown
}

// header is the unencrypted part of a frame.
type header struct {
	Format   int    `json:"format"`
	ID       string `json:"id"`               // random; of the timeline, or of a writer's claim
	Name     string `json:"name,omitempty"`   // of the object, except in the log
	Data     string `json:"data,omitempty"`   // driver.Log.Name
	Series   string `json:"series,omitempty"` // of a copy of the data: see package lineage
	After    point  `json:"after,omitzero"`   // log: the end of the previous frame
	End      point  `json:"end,omitzero"`
	Revision int64  `json:"revision,omitempty"` // at End
	Time     int64  `json:"time"`               // Unix seconds
	Keys     string `json:"keys,omitempty"`     // agekey.Keys.Fingerprint

	Times  map[eventlog.Position]int64 `json:"times,omitempty"`  // log: of urgent batches without a put or delete
	Hash   uint32                      `json:"hash,omitempty"`   // full copy: of the live data
	Bytes  int64                       `json:"bytes,omitempty"`  // full copy: the size of all parts; 0 if unknown
	Reason string                      `json:"reason,omitempty"` // timeline: why it began
	Since  int64                       `json:"since,omitempty"`  // timeline: when its server first tried to begin it
	Fresh  bool                        `json:"fresh,omitempty"`  // timeline: it begins with restored data, before any write
	Parent parent                      `json:"parent,omitzero"`  // timeline: the state that End was restored from
	Server string                      `json:"server,omitempty"` // writer: its name and host
	Home   home                        `json:"home,omitzero"`    // writer

	Asks    bool    `json:"asks,omitempty"`    // writer: it only asks whether the previous one runs
	Prompt  bool    `json:"prompt,omitempty"`  // writer: it looks for a later claim every promptInterval
	Session string  `json:"session,omitempty"` // writer: Options.Session
	Process Process `json:"process,omitzero"`  // writer
}

type frame struct {
	header
	body []byte
}

func (f frame) encode() []byte {
	f.Format = format
	text, _ := json.Marshal(f.header) // has only strings and numbers
	data := append(make([]byte, 0, prefixBytes+len(text)+len(f.body)+4), magic...)
	data = binary.BigEndian.AppendUint32(data, uint32(len(text)))
	data = binary.BigEndian.AppendUint32(data, uint32(len(f.body)))
	data = append(append(data, text...), f.body...)
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// seal encodes a frame around a segment.
func seal(h header, segment []byte, keys agekey.Keys) ([]byte, error) {
	if h.Keys = keys.Fingerprint; keys.Encrypts() {
		encrypted := bytes.NewBuffer(make([]byte, 0, len(segment)+4096))
		if err := keys.Encrypt(encrypted, bytes.NewReader(segment)); err != nil {
			return nil, err
		}
		segment = encrypted.Bytes()
	}
	return frame{h, segment}.encode(), nil
}

// parseFrames returns the frames of an object. With an error, it returns those before the damage.
func parseFrames(name string, data []byte) (frames []frame, err error) {
	for len(data) > 0 || len(frames) == 0 {
		if len(data) < prefixBytes {
			return frames, damaged(name, "it is truncated")
		}
		if string(data[:len(magic)]) != magic {
			return frames, damaged(name, "it is not part of a continuous backup")
		}
		body := int64(prefixBytes) + int64(binary.BigEndian.Uint32(data[4:]))
		end := body + int64(binary.BigEndian.Uint32(data[8:]))
		if end+4 > int64(len(data)) {
			return frames, damaged(name, "it is truncated")
		}
		if binary.BigEndian.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
			return frames, damaged(name, "its checksum does not match")
		}
		f := frame{body: data[body:end]}
		err := json.Unmarshal(data[prefixBytes:body], &f.header)
		if f.Format > format {
			return frames, fmt.Errorf("%s has format %d, and this keelson reads format %d: use a newer keelson", name, f.Format, format)
		}
		if err != nil || f.Format != format {
			return frames, damaged(name, "its header cannot be decoded")
		}
		frames, data = append(frames, f), data[end+4:]
	}
	return frames, nil
}

// segment returns the decrypted body.
func (f frame) segment(name string, keys agekey.Keys) ([]byte, error) {
	if f.Keys == "" {
		return f.body, nil
	}
	plain := bytes.NewBuffer(make([]byte, 0, len(f.body)+bytes.MinRead))
	switch err := keys.Decrypt(plain, bytes.NewReader(f.body)); {
	case errors.Is(err, agekey.ErrNoKey):
		return nil, fmt.Errorf("%s: %w", name, err)
	case err != nil:
		return nil, damaged(name, "%v", err)
	}
	return plain.Bytes(), nil
}

// decoder decodes segments, and reuses its memory.
type decoder struct {
	segment.Decoder
	payload []byte
}

// each calls fn with the records of a segment. They are valid until the next call of each.
func (d *decoder) each(name string, data []byte, fn func(*eventlog.Record) error) (err error) {
	if d.payload, err = d.Unseal(data, d.payload[:0]); err != nil {
		return damaged(name, "%v", err)
	}
	var r eventlog.Record
	for rest := d.payload; len(rest) > 0; {
		if r, rest, err = segment.Next(rest); err != nil {
			return damaged(name, "%v", err)
		}
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}
