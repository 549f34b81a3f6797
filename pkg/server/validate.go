package server

import (
	"cmp"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// envelopeBytes is what etcd's internal request adds to the client's: the tag and the
// length of a field, and a header with a request id. etcd compares the sum with the
// limit.
const envelopeBytes = 18

// checkSize returns ErrGRPCRequestTooLarge for a write that is too large for the log.
// The other checks of the request come first.
func (s *Server) checkSize(r proto.Message) error {
	if proto.Size(r)+envelopeBytes > s.cfg.MaxRequestBytes {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return nil
}

func checkRange(r *pb.RangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if _, ok := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]; !ok {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	if _, ok := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]; !ok {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkRangeStream(r *pb.RangeRequest) error {
	if err := checkRange(r); err != nil {
		return err
	}
	byKey := r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND
	if r.SortOrder != pb.RangeRequest_NONE && !byKey {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0 {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// checkTxn checks a transaction with everything nested in it. maxOps is the largest
// number of operations in one list.
func checkTxn(r *pb.TxnRequest, maxOps int) error {
	if err := checkTxnOps(r, maxOps); err != nil {
		return err
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		if len(branch) == 0 || len(branch) == 1 && branch[0].GetRequestTxn() == nil {
			continue // nothing can conflict, as in most transactions
		}
		if _, err := collectWrites(branch); err != nil {
			return err
		}
	}
	return nil
}

func checkTxnOps(r *pb.TxnRequest, maxOps int) error {
	ops := max(len(r.Compare), len(r.Success), len(r.Failure))
	if ops > maxOps {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if err := checkOp(op, maxOps-ops); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOp(op *pb.RequestOp, maxOps int) error {
	switch r := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(r.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(r.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return checkDelete(r.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return checkTxnOps(r.RequestTxn, maxOps)
	}
	return rpctypes.ErrGRPCKeyNotFound // unset: this is what etcd answers
}

// classifyTxn reports whether both branches of r contain only ranges, and whether all of
// those are serializable.
func classifyTxn(r *pb.TxnRequest) (readOnly, serializable bool) {
	serializable = true
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if op.GetRequestRange() == nil {
				return false, false
			}
			serializable = serializable && op.GetRequestRange().Serializable
		}
	}
	return true, serializable
}

func isReadOnly(r *pb.TxnRequest) bool {
	readOnly, _ := classifyTxn(r)
	return readOnly
}

// writes are the keys that a list of operations may put and delete, at any depth.
type writes struct {
	puts map[string]struct{}
	dels intervals
}

// collectWrites returns the writes of a list. It returns ErrGRPCDuplicateKey if one run
// of the list could put a key twice, or put and delete it. The checks have etcd's order
// and etcd's gaps: a nested delete conflicts only with later operations, and a delete
// with the end "\x00" (no upper bound) with none.
func collectWrites(ops []*pb.RequestOp) (writes, error) {
	w := writes{puts: make(map[string]struct{})}
	var dels []interval
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			dels = append(dels, intervalOf(d))
		}
	}
	w.dels = newIntervals(dels)
	for _, op := range ops {
		if txn := op.GetRequestTxn(); txn != nil {
			if err := w.addTxn(txn); err != nil {
				return writes{}, err
			}
		}
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if err := w.put(string(p.Key), nil); err != nil {
				return writes{}, err
			}
		}
	}
	return w, nil
}

// addTxn adds a nested transaction. Its branches exclude each other.
func (w *writes) addTxn(txn *pb.TxnRequest) error {
	success, err := collectWrites(txn.Success)
	if err != nil {
		return err
	}
	failure, err := collectWrites(txn.Failure)
	if err != nil {
		return err
	}
	for key := range success.puts {
		if err := w.put(key, nil); err != nil {
			return err
		}
	}
	for key := range failure.puts {
		if err := w.put(key, success.puts); err != nil {
			return err
		}
	}
	w.dels = newIntervals(slices.Concat(w.dels, success.dels, failure.dels))
	return nil
}

// put adds a key. A key that was put before is no conflict if it is in other.
func (w *writes) put(key string, other map[string]struct{}) error {
	_, twice := w.puts[key]
	if _, excluded := other[key]; excluded {
		twice = false
	}
	if twice || w.dels.contain(key) {
		return rpctypes.ErrGRPCDuplicateKey
	}
	w.puts[key] = struct{}{}
	return nil
}

// interval holds the keys from ≤ key < to.
type interval struct{ from, to string }

func intervalOf(d *pb.DeleteRangeRequest) interval {
	if len(d.RangeEnd) == 0 {
		return interval{string(d.Key), string(d.Key) + "\x00"}
	}
	return interval{string(d.Key), string(d.RangeEnd)}
}

// intervals is a sorted set of intervals. Invariant: none is empty, and no two of them
// touch.
type intervals []interval

// newIntervals joins intervals that overlap. A client may send some hundred thousand
// deletes and puts in one transaction, so the work must not be quadratic, neither here
// nor in contain.
func newIntervals(list []interval) intervals {
	slices.SortFunc(list, func(a, b interval) int { return cmp.Compare(a.from, b.from) })
	var out intervals
	for _, iv := range list {
		if iv.from >= iv.to {
			continue
		}
		if n := len(out); n > 0 && iv.from <= out[n-1].to {
			out[n-1].to = max(out[n-1].to, iv.to)
			continue
		}
		out = append(out, iv)
	}
	return out
}

func (ivs intervals) contain(key string) bool {
	i := sort.Search(len(ivs), func(i int) bool { return key < ivs[i].to })
	return i < len(ivs) && ivs[i].from <= key
}
