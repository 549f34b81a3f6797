package store

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maxTxnKeys is how many keys all operations of one transaction may scan. A 1.5 MiB request
// can hold a hundred thousand ranges over all keys, and the committer serves no one else
// meanwhile. A transaction with one range, or with single keys, stays far below the limit.
const maxTxnKeys = 4 << 20

// workLimit is how many more keys a transaction may scan.
type workLimit int64

func (left *workLimit) charge(n int64) error {
	if *left -= workLimit(n); *left < 0 {
		return ErrTooManyKeys
	}
	return nil
}

// chargeScan charges for scanning all keys of s, including deleted ones.
func (left *workLimit) chargeScan(st *state, s span) error {
	if s.single || s.empty() {
		return left.charge(1)
	}
	n := int64(1)
	st.ascend(s, 0, func(*entry) bool {
		n++
		return n <= int64(*left)
	})
	return left.charge(n)
}

// chargeRange charges for serving r.
func (left *workLimit) chargeRange(st *state, r *pb.RangeRequest) error {
	s := newSpan(r.Key, r.RangeEnd)
	if effectiveRevision(st, r.Revision) != st.revision {
		return left.chargeScan(st, s)
	}
	n := int64(1)
	if !r.CountOnly {
		n += st.count(s, st.revision)
		if r.Limit > 0 && r.SortOrder == pb.RangeRequest_NONE && !hasFilters(r) {
			n = min(n-1, r.Limit) + 1
		}
	}
	return left.charge(n)
}

// scanCostDivisor converts the bytes that the committer scans for a request into queue
// bytes. A transaction that scans maxTxnKeys takes half of maxQueuedBytes, its user's whole
// share, so other users wait for at most one such transaction at a time.
const scanCostDivisor = putOverhead / (maxQueuedBytes / 2 / maxTxnKeys)

// scanCost returns the queue bytes that scanning a key range is charged. It uses the size
// of the range, which is known without a scan.
func (st *state) scanCost(key, end []byte) int64 {
	s := newSpan(key, end)
	if s.single || s.empty() {
		return 0
	}
	return st.bytesBetween(s.from, s.end()) / scanCostDivisor
}

// txnScanCost is the scanCost of everything that r may do.
func (st *state) txnScanCost(r *pb.TxnRequest) (n int64) {
	for _, c := range r.Compare {
		n += st.scanCost(c.Key, c.RangeEnd)
	}
	for _, ops := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				if !op.RequestRange.CountOnly {
					n += st.scanCost(op.RequestRange.Key, op.RequestRange.RangeEnd)
				}
			case *pb.RequestOp_RequestDeleteRange:
				n += st.scanCost(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd)
			case *pb.RequestOp_RequestTxn:
				n += st.txnScanCost(op.RequestTxn)
			}
		}
	}
	return n
}
