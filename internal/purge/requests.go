package purge

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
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

// KV sends etcd's requests to a store, with the rights of root. The leader may therefore be of any release.
type KV struct {
	Txn     func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	Compact func(ctx context.Context, revision int64) error // succeeds if the revision is compacted already
}

// Current returns the revisions of p's keys, for Renew.
func (kv KV) Current(ctx context.Context, p *Purge) (map[string]int64, error) {
	current := make(map[string]int64)
	for one := range slices.Chunk(p.ListCurrent().Success, 1) { // a server limits the operations of a transaction
		resp, err := kv.Txn(ctx, &pb.TxnRequest{Success: one})
		if err != nil {
			return nil, err
		}
		for _, found := range resp.Responses[0].GetResponseRange().GetKvs() {
			current[string(found.Key)] = found.ModRevision
		}
	}
	return current, nil
}

// ErrOvertaken means that the same keys were purged meanwhile, which may cover more.
var ErrOvertaken = errors.New("the same keys were purged meanwhile")

// Record compacts the store, writes p, and sets p.Recorded. It returns ErrOvertaken if p's key was written after a revision.
func (kv KV) Record(ctx context.Context, p *Purge, revision int64) error {
	if err := kv.Compact(ctx, p.Revision); err != nil {
		return err
	}
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: p.Key(), KeysOnly: true}}}
	resp, err := kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
	if err != nil {
		return err
	}
	for { // twice, if another write takes the revision that a new key was to get
		p.Created = createRevision(resp)
		key, value := p.Encode()
		next := &pb.Compare_ModRevision{ModRevision: revision + 1}
		resp, err = kv.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, Result: pb.Compare_LESS, TargetUnion: next}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}, get},
		})
		switch {
		case err != nil:
			return err
		case !resp.Succeeded:
			return ErrOvertaken
		case createRevision(resp) == p.Created:
			p.Recorded = resp.Header.Revision
			return nil
		}
		revision = resp.Header.Revision
	}
}

// createRevision returns that of the key which a transaction has read last, or the next revision if the key is missing.
func createRevision(resp *pb.TxnResponse) int64 {
	if found := resp.Responses[len(resp.Responses)-1].GetResponseRange().GetKvs(); len(found) > 0 {
		return found[0].CreateRevision
	}
	return resp.Header.Revision + 1
}

// ListRecords returns the request for DecodeAll.
func ListRecords() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(Prefix), RangeEnd: []byte(PrefixEnd), Serializable: true}
}

// DecodeAll returns the purges among some keys.
func DecodeAll(keys ...*mvccpb.KeyValue) (all List) {
	for _, kv := range keys {
		if p, ok := Decode(kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision); ok {
			all = append(all, p)
		}
	}
	all.Sort()
	return all
}
