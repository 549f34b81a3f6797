package repair

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// emptyLogin returns a login without a token if row is a login whose key or checksum is damaged.
// That loses nothing, because no token survives a restart. The kind alone may be damage, so the
// whole header must be a login's: no other record of users and roles has a time.
func emptyLogin(row *eventlog.Row) (eventlog.Record, bool) {
	var fields [7]int64 // see eventlog.AppendHeader
	rest := bytes.NewReader(row.Header[min(2, len(row.Header)):])
	for i := range fields {
		fields[i], _ = binary.ReadVarint(rest) // the comparison below notices an error
	}
	r := eventlog.Record{Seq: row.Seq, Kind: eventlog.KindLogin, Position: eventlog.Position(fields[0]), Version: fields[4], TTL: fields[6]}
	want := eventlog.AppendHeader(nil, &r)
	return r, r.TTL > 0 && len(row.Key) > sha256.Size && len(row.Header) == len(want) && bytes.HasPrefix(row.Header, want[:len(want)-4])
}
