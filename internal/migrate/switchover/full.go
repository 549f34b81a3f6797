package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A full etcd refuses the keys through which the commands meet, and its current data may be too large for a compaction to help.
// It still accepts further NOSPACE alarms, so these carry the messages:
//
//	offer    a random ticket. The tickets of all nodes make the move's ID.
//	accept   a hash of that ID and the terms. The leftover offer of a killed command is never followed by one.
//	confirm  a hash of the ID, once the journal has it.
//
// keelson's copy has no NOSPACE alarms, and gets the missing keys when the move is closed.

// message is the member ID of a NOSPACE alarm: 16 bits of messageMark, 2 of the kind, 6 of the node, and a hash.
type message uint64

type messageKind uint64

const (
	kindOffer messageKind = iota
	kindAccept
	kindConfirm

	messageMark = 0x6b6f
	hashBits    = 40
)

func newMessage(kind messageKind, node int, content ...any) message {
	return message(messageMark<<48 | uint64(kind)<<46 | uint64(node)<<hashBits | uint64(newAlarm(content...))&(1<<hashBits-1))
}

func (m message) isOurs() bool { return m>>48 == messageMark }

// replaces reports whether both have the same kind and sender.
func (m message) replaces(other message) bool { return m>>hashBits == other>>hashBits }

// spaceAlarms returns the messages, and etcd's own NOSPACE alarms.
func (s store) spaceAlarms(ctx context.Context) (all []message, _ error) {
	list, err := s.AlarmList(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range list.Alarms {
		if a.Alarm == pb.AlarmType_NOSPACE {
			all = append(all, message(a.MemberID))
		}
	}
	return all, nil
}

func (s store) setSpaceAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction, m message) error {
	request := &pb.AlarmRequest{Action: action, MemberID: uint64(m), Alarm: pb.AlarmType_NOSPACE}
	_, err := pb.NewMaintenanceClient(s.ActiveConnection()).Alarm(ctx, request)
	return err
}

func (s store) clearSpaceAlarms(ctx context.Context, match func(message) bool) error {
	all, err := s.spaceAlarms(ctx)
	if err != nil {
		return err
	}
	for _, m := range all {
		if !match(m) {
			continue
		}
		if err := s.setSpaceAlarm(ctx, pb.AlarmRequest_DEACTIVATE, m); err != nil {
			return err
		}
	}
	return nil
}

// post publishes a message in place of its predecessor, and returns all messages.
func (s store) post(ctx context.Context, m message) ([]message, error) {
	if all, err := s.spaceAlarms(ctx); err != nil || slices.Contains(all, m) {
		return all, err
	}
	if err := s.clearSpaceAlarms(ctx, m.replaces); err != nil {
		return nil, err
	}
	if err := s.setSpaceAlarm(ctx, pb.AlarmRequest_ACTIVATE, m); err != nil {
		return nil, err
	}
	return s.spaceAlarms(ctx)
}

// echo posts a message, and fails with this complaint unless all nodes have posted the same.
func (c cluster) echo(ctx context.Context, s store, kind messageKind, content, complaint string) error {
	all, err := s.post(ctx, newMessage(kind, c.Self, content))
	if err != nil {
		return err
	}
	if silent := c.names(func(i int) bool { return !slices.Contains(all, newMessage(kind, i, content)) }); len(silent) > 0 {
		return fmt.Errorf("%s on %s", complaint, strings.Join(silent, ", "))
	}
	return nil
}

// meetWhileFull is one attempt of gather.
func (c cluster) meetWhileFull(ctx context.Context, s store, ticket, terms string) error {
	all, err := s.post(ctx, newMessage(kindOffer, c.Self, ticket))
	if err != nil {
		return err
	}
	offerOf := func(node int) int { return slices.IndexFunc(all, newMessage(kindOffer, node).replaces) }
	if absent := c.names(func(i int) bool { return offerOf(i) < 0 }); len(absent) > 0 {
		return fmt.Errorf("this command is not running on %s", strings.Join(absent, ", "))
	}
	id := ""
	for i := range c.Members {
		id += fmt.Sprintf("%x", all[offerOf(i)])
	}
	if err := c.echo(ctx, s, kindAccept, id+terms, "no command with the same version, key and members has answered yet"); err != nil {
		return err
	}
	keys, _, err := s.read(ctx)
	if err != nil {
		return err
	}
	c.ID, c.Full, c.Follows = id, true, keys[keyOpen]
	return nil
}

// isOpen reports whether this move is the latest in a datastore with these keys, and undecided.
func (m *clusterMove) isOpen(keys map[string]string) bool {
	latest := m.ID
	if m.Full {
		latest = m.Follows
	}
	return keys[keyOpen] == latest && keys[keyClosed] != m.ID
}

// closeMove lets keelson win.
func (c cluster) closeMove(ctx context.Context, s store) error {
	writes := []clientv3.Op{clientv3.OpPut(keyClosed, c.ID)}
	if c.Full {
		writes = append(writes, clientv3.OpPut(keyOpen, c.ID))
		for _, node := range c.Members {
			writes = append(writes, clientv3.OpPut(keyPending+node.Name, c.ID))
		}
	}
	_, err := s.Txn(ctx).If(clientv3.Compare(clientv3.Value(keyClosed), "=", c.ID)).Else(writes...).Commit()
	return err
}

// isFullEtcd counts an error as no, which the next request then meets too.
func (c cluster) isFullEtcd(ctx context.Context, s store) bool {
	if c.OnKeelson {
		return false
	}
	all, _ := s.spaceAlarms(ctx)
	return len(all) > 0
}
