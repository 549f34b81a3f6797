package departure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// The refusals.
const (
	ErrStaysOut advice.Code = "stays-out"
	ErrUnknown  advice.Code = "no-such-member"
)

const linkPrefix = ".keelson/nodes/" // followed by a member's ID

// link is the stored record of a present or former member. Fields may be added, but not changed.
type link struct {
	Node     string    `json:"node"`              // empty if the leader must not act for the member
	Removed  time.Time `json:"removed,omitzero"`  // when the leader decided to remove it; zero unless its machine may return
	Rejoined time.Time `json:"rejoined,omitzero"` // when it took the place of its removed self
	Replaced time.Time `json:"replaced,omitzero"` // when another machine took its place
	Gone     string    `json:"gone,omitempty"`    // the former Node, once a person has declared the member gone
	Name     string    `json:"name,omitempty"`
	PeerURLs []string  `json:"peerURLs,omitempty"`
	Created  int64     `json:"created,omitempty"` // the Node's create revision
	IPs      []string  `json:"ips,omitempty"`     // the Node's

	stored *mvccpb.KeyValue // nil if the link is new
}

// Links are indexed by the member's ID.
type Links map[uint64]link

// KV is a member's data, in the form of etcd's API, which members of earlier releases answer too.
type KV func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)

func (kv KV) read(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	r.Serializable = true
	got, err := kv(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}})
	if err != nil {
		return nil, err
	}
	return got.Responses[0].GetResponseRange(), nil
}

func below(prefix string, keysOnly bool) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(strings.TrimSuffix(prefix, "/") + "0"), KeysOnly: keysOnly}
}

// Read returns the stored links.
func Read(ctx context.Context, kv KV) (Links, error) {
	stored, err := kv.read(ctx, below(linkPrefix, false))
	links := Links{}
	for _, found := range stored.GetKvs() {
		l := link{stored: found}
		_ = json.Unmarshal(found.Value, &l) // an empty link lets no machine return
		if id, err := strconv.ParseUint(string(found.Key[len(linkPrefix):]), 16, 64); err == nil {
			links[id] = l
		}
	}
	return links, err
}

// write stores l if it has changed. It fails if the stored link has changed since it was read.
func (l link) write(ctx context.Context, kv KV, id uint64) error {
	value, err := json.Marshal(l)
	if err != nil || bytes.Equal(value, l.stored.GetValue()) {
		return err
	}
	key := strconv.AppendUint([]byte(linkPrefix), id, 16)
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}}}
	if l.stored != nil {
		unchanged := &pb.Compare_ModRevision{ModRevision: l.stored.ModRevision}
		txn.Compare = []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: unchanged}}
	}
	done, err := kv(ctx, txn)
	if err == nil && !done.Succeeded {
		return fmt.Errorf("the record of member %x has just changed: try again", id)
	}
	return err
}

func (all Links) newestFirst() []uint64 {
	created := func(id uint64) uint64 { return uint64(all[id].stored.GetCreateRevision() - 1) } // highest for a new link
	return slices.SortedFunc(maps.Keys(all), func(a, b uint64) int { return cmp.Compare(created(b), created(a)) })
}

// MayReturn reports whether the machine of a removed member still has a claim to its place.
func (all Links) MayReturn(id uint64) bool { return !all[id].Removed.IsZero() }

// Claims returns the removed members that may return.
func (all Links) Claims(members []clusterspec.Member) []uint64 {
	return slices.DeleteFunc(all.newestFirst(), func(id uint64) bool { return !all.MayReturn(id) || Cluster{Members: members}.has(id) })
}

func (l link) isBack() bool { return time.Since(l.Rejoined) < noteTime }

// Find returns the present or former member that has word as its ID, name, Node name or peer URL. With loose, a name in
// another case and a part of a URL count too. A member that cannot return is found only if no other matches.
func (all Links) Find(members []clusterspec.Member, word string, loose bool) (found clusterspec.Member, _ error) {
	known := slices.Clone(members)
	for _, id := range slices.DeleteFunc(all.newestFirst(), Cluster{Members: members}.has) {
		known = append(known, clusterspec.Member{ID: id, Name: cmp.Or(all[id].Name, all[id].Node), PeerURLs: all[id].PeerURLs})
	}
	isLike := func(name string) bool {
		return strings.EqualFold(name, word) || strings.HasSuffix(name, "://"+strings.TrimRight(word, "/"))
	}
	var matching, choices []string
	for i, m := range known {
		id, names := strconv.FormatUint(m.ID, 16), append([]string{m.Name, cmp.Or(all[m.ID].Node, all[m.ID].Gone)}, m.PeerURLs...)
		resembles := hasHost(m, word) || slices.ContainsFunc(names, isLike)
		matches := id == strings.TrimLeft(strings.ToLower(word), "0") || slices.Contains(names, word) || loose && resembles
		if i < len(members) || all.MayReturn(m.ID) {
			choices = append(choices, fmt.Sprintf("%q (%s)", m.Name, id))
			if matches {
				found, matching = m, append(matching, id)
			}
		} else if matches && found.ID == 0 {
			found = m
		}
	}
	switch {
	case found.ID == 0 || word == "":
		return found, ErrUnknown.Errorf("no present or former member is named %q: the choices are %s", word, strings.Join(choices, ", "))
	case len(matching) > 1:
		return found, fmt.Errorf("%d members are named %q: use the ID %s", len(matching), word, strings.Join(matching, " or "))
	}
	return found, nil
}

// DeclareGone records that m never returns. For a present member it precedes the removal, overrules a leader that is removing
// it too, and does not fail: an alarm must not prevent a removal, and stops the leader's records as well.
func (all Links) DeclareGone(ctx context.Context, kv KV, m clusterspec.Member, isPresent bool) error {
	l := all[m.ID]
	l.Gone, l.Node, l.Removed = cmp.Or(l.Node, l.Gone), "", time.Time{}
	l.Name, l.PeerURLs = m.Name, m.PeerURLs
	if !isPresent {
		return l.write(ctx, kv, m.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	l.stored = nil
	_ = l.write(ctx, kv, m.ID)
	return nil
}

// Readmit passes the link of the removed member former on to learner, which the leader is about to add.
func (all Links) Readmit(ctx context.Context, kv KV, former, learner uint64) error {
	l := all[former]
	l.Removed, l.Rejoined, l.stored = time.Time{}, time.Now(), nil
	return l.write(ctx, kv, learner)
}
