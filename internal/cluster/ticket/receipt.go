package ticket

import (
	"context"
	"encoding/binary"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// receipt says that a write is in a batch. The receipts of a batch follow each other, and each is encoded as
//
//	ticket │ number of references │ length │ response
//
// The response is a protobuf message, or empty if it was too large. It has no values. Each value is replaced by a
// reference: the seq of its record, as a varint.
type receipt struct {
	Ticket
	references uint64
	response   []byte
}

// Reference says that the value of KV is that of record Seq.
type Reference struct {
	Seq int64
	KV  *mvccpb.KeyValue
}

// A small transaction can list millions of keys, and must not make every node write them to disk. So a response may
// take responseBytes, and recordBytes more for each record that its request has written.
const (
	responseBytes = 8 << 20
	recordBytes   = 256
)

// AppendReceipt appends the receipt of a write that has added so many records to a batch. references name all values
// of response, which nobody else may use during the call.
func AppendReceipt(dst []byte, t Ticket, records int, response proto.Message, references []Reference) []byte {
	values := make([][]byte, len(references))
	for i, r := range references {
		values[i], r.KV.Value = r.KV.Value, binary.AppendVarint(nil, r.Seq)
	}
	dst = t.Append(dst)
	if size := proto.Size(response); size > responseBytes+records*recordBytes {
		dst = append(dst, 0, 0)
	} else {
		dst = binary.AppendUvarint(dst, uint64(len(references)))
		dst = binary.AppendUvarint(dst, uint64(size))
		dst, _ = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(dst, response) // only strings can be invalid, and it sets none
	}
	for i, r := range references {
		r.KV.Value = values[i]
	}
	return dst
}

// eachReceipt calls fn for each receipt of a batch.
func eachReceipt(src []byte, fn func(receipt)) (err error) {
	for len(src) > 0 {
		var r receipt
		var n int
		if r.Ticket, src, err = Parse(src); err != nil {
			return err
		}
		if r.references, n = binary.Uvarint(src); n <= 0 {
			return errDamaged
		}
		src = src[n:]
		if r.response, n = protowire.ConsumeBytes(src); n < 0 {
			return errDamaged
		}
		src = src[n:]
		fn(r)
	}
	return nil
}

// ValuesFunc returns the values of the records seqs.
type ValuesFunc func(ctx context.Context, seqs []int64) ([][]byte, error)

// decode fills response, and reads the values that it refers to.
func (r receipt) decode(ctx context.Context, response proto.Message, read ValuesFunc) error {
	if len(r.response) == 0 {
		return errors.New("the write is done, but its receipt has no response")
	}
	if err := proto.Unmarshal(r.response, response); err != nil || r.references == 0 {
		return err
	}
	var pairs []*mvccpb.KeyValue
	var seqs []int64
	for _, kv := range appendPairs(nil, response) {
		if seq, n := binary.Varint(kv.GetValue()); n > 0 { // a range of keys only has no values
			pairs, seqs = append(pairs, kv), append(seqs, seq)
		}
	}
	if uint64(len(seqs)) != r.references {
		return errDamaged
	}
	values, err := read(ctx, seqs)
	if err != nil {
		return err
	}
	for i, kv := range pairs {
		kv.Value = values[i]
	}
	return nil
}

// appendPairs appends the key-value pairs of a response. Some may be nil.
func appendPairs(pairs []*mvccpb.KeyValue, response proto.Message) []*mvccpb.KeyValue {
	switch r := response.(type) {
	case *pb.PutResponse:
		return append(pairs, r.GetPrevKv())
	case *pb.DeleteRangeResponse:
		return append(pairs, r.GetPrevKvs()...)
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() { // only one of these is set
			pairs = append(pairs, op.GetResponseRange().GetKvs()...)
			pairs = appendPairs(pairs, op.GetResponsePut())
			pairs = appendPairs(pairs, op.GetResponseDeleteRange())
			pairs = appendPairs(pairs, op.GetResponseTxn())
		}
	}
	return pairs
}
