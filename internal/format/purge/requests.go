package purge

import (
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// ListCurrent returns the request for SpareAll.
func (p *Purge) ListCurrent() *pb.TxnRequest {
	list := new(pb.TxnRequest)
	for _, keys := range p.Ranges {
		get := &pb.RangeRequest{Key: []byte(keys.From), RangeEnd: []byte(cmp.Or(keys.End, "\x00")), KeysOnly: true}
		list.Success = append(list.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}})
	}
	return list
}

// SpareAll exempts the current versions.
func (p *Purge) SpareAll(current *pb.TxnResponse) {
	for _, part := range current.Responses {
		for _, kv := range part.GetResponseRange().GetKvs() {
			p.Spare(string(kv.Key), kv.ModRevision)
		}
	}
}

// Record returns the request that stores p. It fails if the same keys were purged after a revision, which may cover more.
func (p *Purge) Record(revision int64) *pb.TxnRequest {
	key, value := p.Encode()
	next := &pb.Compare_ModRevision{ModRevision: revision + 1}
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, Result: pb.Compare_LESS, TargetUnion: next}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}},
	}
}
