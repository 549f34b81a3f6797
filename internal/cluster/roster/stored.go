package roster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	legacyKey = ".keelson/roster"

	// Releases without a roster kept a link for each member below this prefix, followed by its ID.
	linkPrefix, linkPrefixEnd = ".keelson/nodes/", ".keelson/nodes0"
)

// Data is a node's store.
type Data interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
}

// Stored is what the data says about the membership.
type Stored struct {
	Legacy Legacy
	Links  []Machine // the oldest first

	value []byte // of legacyKey
}

// link is the record of a release without a roster.
type link struct {
	Node     string    `json:"node"`
	Removed  time.Time `json:"removed"` // zero unless its machine may return
	Rejoined time.Time `json:"rejoined"`
	Replaced time.Time `json:"replaced"`
	Gone     string    `json:"gone"` // the former Node
	Name     string    `json:"name"`
	PeerURLs []string  `json:"peerURLs"`
	Created  int64     `json:"created"`
	IPs      []string  `json:"ips"`
}

// machine describes a former member. Follow corrects that for a present one.
func (l link) machine(id uint64) Machine {
	m := Machine{ID: id, Name: l.Name, PeerURLs: l.PeerURLs, Returned: l.Rejoined}
	m.Node = Node{Name: cmp.Or(l.Node, l.Gone), Created: l.Created, IPs: l.IPs}
	if !l.Rejoined.IsZero() {
		m.Was = id // the earlier ID is unknown
	}
	switch {
	case !l.Removed.IsZero():
		m.Left, m.Since = Claim, l.Removed
	case !l.Replaced.IsZero():
		m.Left, m.Since = Replaced, l.Replaced
	case l.Node != "": // a recovery, a restore or a lost disk has ended it, unless it is a member
	default:
		m.Left, m.Since = Declared, now()
	}
	return m
}

// Read returns what the data has. It fails for a later format.
func Read(ctx context.Context, data Data) (s Stored, _ error) {
	found, err := data.Range(ctx, &pb.RangeRequest{Key: []byte(legacyKey), Serializable: true})
	if err != nil {
		return s, err
	}
	for _, kv := range found.Kvs {
		s.value = kv.Value
		_ = json.Unmarshal(kv.Value, &s.Legacy) // Keep replaces a value that a client has overwritten
	}
	if s.Legacy.Format > Format {
		return s, fmt.Errorf("%s has format %d, and this keelson reads format %d: use a newer keelson", legacyKey, s.Legacy.Format, Format)
	}
	found, err = data.Range(ctx, &pb.RangeRequest{Key: []byte(linkPrefix), RangeEnd: []byte(linkPrefixEnd), Serializable: true})
	byAge := func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }
	for _, kv := range slices.SortedFunc(slices.Values(found.GetKvs()), byAge) {
		var l link
		_ = json.Unmarshal(kv.Value, &l) // an empty link lets no machine return
		if id, err := strconv.ParseUint(strings.TrimPrefix(string(kv.Key), linkPrefix), 16, 64); err == nil {
			s.Links = append(s.Links, l.machine(id))
		}
	}
	return s, err
}

// InLog returns the record of a machine in the legacy that a closed store has. It is zero if there is none.
func InLog(ctx context.Context, log eventlog.Log, a Applicant) (Machine, error) {
	var seqs []int64
	_, err := log.Load(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindPut && string(r.Key) == legacyKey {
			seqs = []int64{r.Seq}
		}
		return nil
	})
	if err != nil || seqs == nil {
		return Machine{}, err
	}
	values, err := log.Values(ctx, seqs, nil)
	if err != nil {
		return Machine{}, err
	}
	var l Legacy
	_ = json.Unmarshal(values[0], &l) // as in Read
	return Roster{Machines: l.Machines}.Recognize(a), nil
}

// Keep stores the legacy of r in place of any links. It leaves a store without Kubernetes' Nodes alone, as long as its cluster has
// the size setting and no machine is gone.
func Keep(ctx context.Context, data Data, r Roster, setting int) error {
	s, err := Read(ctx, data)
	if err != nil {
		return err
	}
	legacy := r.Legacy()
	value, _ := json.Marshal(legacy) // it has only plain values
	matters := func(m Machine) bool { return m.IsGone() || m.Node.Name != "" }
	isPlain := s.value == nil && !slices.ContainsFunc(r.Machines, matters) && legacy.Size == cmp.Or(legacy.Setting, setting)
	if len(s.Links) == 0 && (isPlain || bytes.Equal(value, s.value)) {
		return nil
	}
	links := &pb.DeleteRangeRequest{Key: []byte(linkPrefix), RangeEnd: []byte(linkPrefixEnd)}
	_, err = data.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(legacyKey), Value: value}}},
		{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: links}},
	}})
	return err
}
