package store

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// txn evaluates a transaction in three passes, as etcd does. The first evaluates the
// compares of all levels, which gives the path through the branches. The second checks
// the operations on that path. Both work on the state before the transaction. The third
// executes the operations. Only this one changes anything, and it cannot fail.
func (ev *evaluation) txn(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	cost := txnCost(r)
	if err := ev.charge(cost); err != nil {
		return nil, err
	}
	if err := ev.chargeTxn(r, cost); err != nil {
		return nil, err
	}
	left := workLimit(maxTxnKeys)
	path, err := ev.comparePath(r, nil, &left)
	if err != nil {
		return nil, err
	}
	if _, err := ev.checkTxn(r, path, &txnCheck{left: left}); err != nil {
		return nil, err
	}
	ev.confineTxn(r)
	resp, _ := ev.applyTxn(r, path)
	resp.Header = ev.header()
	return resp, nil
}

// readOnlyTxn answers a transaction that has only ranges on st. The key-value pairs are
// still missing in the response: the returned parts can make them.
func readOnlyTxn(st *state, r *pb.TxnRequest, values valueFunc) (*pb.TxnResponse, []rangeResult, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: st.revision}}
	left := workLimit(maxTxnKeys)
	var err error
	if resp.Succeeded, err = st.compareAll(r.Compare, &left, values); err != nil {
		return nil, nil, err
	}
	for _, op := range branch(r, resp.Succeeded) {
		if err := checkRange(st, op.GetRequestRange()); err != nil {
			return nil, nil, err
		}
		if err := left.chargeRange(st, op.GetRequestRange()); err != nil {
			return nil, nil, err
		}
	}
	var parts []rangeResult
	for _, op := range branch(r, resp.Succeeded) {
		part, err := st.evalRange(op.GetRequestRange(), values)
		if err != nil {
			return nil, nil, err
		}
		parts = append(parts, part)
		resp.Responses = append(resp.Responses, &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: part.resp}})
	}
	return resp, parts, nil
}

// isReadOnly reports whether both branches have only ranges, and whether all
// of these are serializable. A nested transaction counts as a write.
func isReadOnly(r *pb.TxnRequest) (readOnly, serializable bool) {
	serializable = true
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			ranged := op.GetRequestRange()
			if ranged == nil {
				return false, false
			}
			serializable = serializable && ranged.Serializable
		}
	}
	return true, serializable
}

// branch returns the operations that the outcome of the compares selects.
func branch(r *pb.TxnRequest, succeeded bool) []*pb.RequestOp {
	if succeeded {
		return r.Success
	}
	return r.Failure
}

// txnCost returns the cost of the more expensive branch.
func txnCost(r *pb.TxnRequest) int64 {
	var costs [2]int64
	for i, ops := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			switch {
			case op.GetRequestPut() != nil && !announcesCompaction(op.GetRequestPut()):
				costs[i] += putCost(op.GetRequestPut())
			case op.GetRequestTxn() != nil:
				costs[i] += txnCost(op.GetRequestTxn())
			}
		}
	}
	return max(costs[0], costs[1])
}

// announcesCompaction reports whether a put in a transaction is the one with which a
// kube-apiserver begins each compaction. This put costs nothing: otherwise a cluster
// that has used up its space could never free any.
//
// Source: k8s.io/apiserver/pkg/storage/etcd3/compact.go.
func announcesCompaction(r *pb.PutRequest) bool {
	return string(r.Key) == "compact_rev_key" && len(r.Value) <= maxRevisionDigits && r.Lease == 0
}

// maxRevisionDigits is the length of the largest revision.
const maxRevisionDigits = 19

// comparePath appends to path the outcome of r's compares and of those of the
// transactions nested in the branch taken, depth first.
func (ev *evaluation) comparePath(r *pb.TxnRequest, path []bool, left *workLimit) ([]bool, error) {
	succeeded, err := ev.state.compareAll(r.Compare, left, ev.values)
	if err != nil {
		return nil, err
	}
	path = append(path, succeeded)
	for _, op := range branch(r, succeeded) {
		if nested := op.GetRequestTxn(); nested != nil {
			if path, err = ev.comparePath(nested, path, left); err != nil {
				return nil, err
			}
		}
	}
	return path, nil
}

// compareAll reports whether all compares hold. It stops at the first one that does
// not.
func (st *state) compareAll(compares []*pb.Compare, left *workLimit, values valueFunc) (bool, error) {
	for _, c := range compares {
		if err := left.chargeScan(st, newSpan(c.Key, c.RangeEnd)); err != nil {
			return false, err
		}
		if ok, err := st.compare(c, values); err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

// txnCheck is what the check of a transaction knows about the operations so far.
type txnCheck struct {
	left workLimit
	// deleted is what the operations so far delete. A put that keeps the value or the lease
	// of such a key has nothing to keep. (etcd checks this only on the state before the
	// transaction, and panics later.)
	deleted []span
}

// checkTxn checks the operations on path, and returns the rest of path, which belongs
// to the transactions after r.
func (ev *evaluation) checkTxn(r *pb.TxnRequest, path []bool, check *txnCheck) ([]bool, error) {
	ops := branch(r, path[0])
	path = path[1:]
	for _, op := range ops {
		var err error
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			if err = check.left.chargeRange(&ev.state, op.RequestRange); err == nil {
				err = ev.checkTxnRange(op.RequestRange)
			}
		case *pb.RequestOp_RequestPut:
			put := op.RequestPut
			takes := put.IgnoreValue || put.IgnoreLease
			if err = ev.checkPut(put); err == nil && takes && slices.ContainsFunc(check.deleted, func(s span) bool { return s.contains(stringOf(put.Key)) }) {
				err = ErrKeyNotFound
			}
		case *pb.RequestOp_RequestDeleteRange:
			s := newSpan(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd)
			check.deleted = append(check.deleted, s)
			err = check.left.chargeScan(&ev.state, s)
		case *pb.RequestOp_RequestTxn:
			path, err = ev.checkTxn(op.RequestTxn, path, check)
		}
		if err != nil {
			return nil, err
		}
	}
	return path, nil
}

// checkTxnRange is checkRange. It also makes sure that the values for a sort by value
// are known before anything is changed.
func (ev *evaluation) checkTxnRange(r *pb.RangeRequest) error {
	if err := checkRange(&ev.state, r); err != nil || r.SortTarget != pb.RangeRequest_VALUE {
		return err
	}
	hits, _ := ev.state.collect(newSpan(r.Key, r.RangeEnd), effectiveRevision(&ev.state, r.Revision), 0, 0, &pb.RangeRequest{})
	_, err := ev.values(seqsOf(hits))
	return err
}

// checkRange fails if r's revision cannot be read from st. Within a transaction, unlike
// in a range alone, negative revisions are checked too.
func checkRange(st *state, r *pb.RangeRequest) error {
	switch {
	case r.Revision == 0:
		return nil
	case r.Revision > st.revision:
		return ErrFutureRev
	case r.Revision < st.compacted:
		return ErrCompacted
	}
	return nil
}

// effectiveRevision returns the revision that a range reads. checkRange must have accepted
// rev.
func effectiveRevision(st *state, rev int64) int64 {
	if rev <= 0 {
		return st.revision
	}
	return rev
}

// applyTxn applies the operations on path, and returns the rest of path, which belongs
// to the transactions after r.
func (ev *evaluation) applyTxn(r *pb.TxnRequest, path []bool) (*pb.TxnResponse, []bool) {
	resp := &pb.TxnResponse{Succeeded: path[0]}
	path = path[1:]
	for _, op := range branch(r, resp.Succeeded) {
		out := &pb.ResponseOp{}
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			out.Response = &pb.ResponseOp_ResponseRange{ResponseRange: ev.applyRange(op.RequestRange)}
		case *pb.RequestOp_RequestPut:
			out.Response = &pb.ResponseOp_ResponsePut{ResponsePut: ev.applyPut(op.RequestPut)}
		case *pb.RequestOp_RequestDeleteRange:
			out.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: ev.applyDelete(op.RequestDeleteRange)}
		case *pb.RequestOp_RequestTxn:
			var nested *pb.TxnResponse
			nested, path = ev.applyTxn(op.RequestTxn, path)
			nested.Header = &pb.ResponseHeader{}
			out.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: nested}
		}
		resp.Responses = append(resp.Responses, out)
	}
	return resp, path
}

// applyRange answers a range within a transaction. It sees the changes that the
// transaction has made before.
func (ev *evaluation) applyRange(r *pb.RangeRequest) *pb.RangeResponse {
	ranged, err := ev.state.evalRange(r, ev.values)
	if err != nil {
		panic("store: a checked range failed: " + err.Error())
	}
	ev.fills = append(ev.fills, ranged.buildKVs()...)
	return ranged.resp
}
