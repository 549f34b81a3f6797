package sqllog

import (
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Loader checks that the records of a Load are complete and in order.
type Loader struct {
	Head logstate.Place
	eventlog.Loading
}

// Last returns the seq of the newest record so far, or 0.
func (ld *Loader) Last() int64 { return ld.Newest.Seq }

// Row adds the next record, from its columns seq, header and key, and returns it for the
// caller of Load.
func (ld *Loader) Row(seq int64, header, key []byte) (*eventlog.Record, error) {
	row := eventlog.Row{Seq: seq, Header: header, Key: key}
	r, err := row.Loaded()
	if err != nil {
		return nil, err
	}
	return &r, ld.Add(&r)
}

// Finish checks that the number of records agrees with the head.
func (ld *Loader) Finish() error { return ld.Loading.Finish(ld.Head.Seq, ld.Head.Position) }

// Result returns the result of Load.
func (ld *Loader) Result() eventlog.Head {
	return eventlog.Head{Position: ld.Head.Position, Seq: ld.Head.Seq, Revision: ld.Head.Revision}
}
