package store

import (
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

// withReceipt returns an eval that also leaves a receipt for t in the batch, if it changes anything. The node that has
// forwarded the request can then answer its client without this one.
func withReceipt[R any](t ticket.Ticket, eval func(*evaluation) (R, error)) func(*evaluation) (R, error) {
	return func(ev *evaluation) (R, error) {
		firstRecord, firstFill := len(ev.records), len(ev.fills)
		result, err := eval(ev)
		records := len(ev.records) - firstRecord
		if err != nil || records == 0 { // a failed request may have raised an alarm, which it would raise again
			return result, err
		}
		var references []ticket.Reference
		for _, f := range ev.fills[firstFill:] {
			references = append(references, ticket.Reference{Seq: f.seq, KV: f.kv})
		}
		response, _ := any(result).(proto.Message) // without one, the receipt only says that the write is done
		ev.receipts = ticket.AppendReceipt(ev.receipts, t, records, response, references)
		return result, nil
	}
}
