package switchover

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// answerTimeout is how long a node waits for a command that was running a moment ago.
const answerTimeout = 15 * time.Second

// gather returns when the command runs on every node, and so has passed its checks. It sets the move's ID,
// which consists of a random ticket from each command.
func (c cluster) gather(ctx context.Context, announce func(string)) error {
	terms, err := c.terms()
	if err != nil {
		return err
	}
	ticket, own := rand.Text(), keyReady+c.Members[c.Self].Name
	c.Full, c.Follows = false, ""
	var lease clientv3.LeaseID
	defer func() {
		_ = c.withStore(context.WithoutCancel(ctx), c.OnKeelson, func(ctx context.Context, s store) error {
			if !c.Full && c.isFullEtcd(ctx, s) {
				_ = s.clearSpaceAlarms(ctx, message.isOurs) // a command that still waits posts its own again
			}
			_, err := s.Revoke(ctx, lease) // otherwise it expires
			return err
		})
	}()
	var told string
	tell := func(err error) error {
		if err != nil && err.Error() != told {
			told = err.Error()
			announce("  " + told)
		}
		return err
	}
	err = c.awaitStore(ctx, c.Timeout, "the other nodes", func(ctx context.Context, s store) error {
		keys, _, err := s.read(ctx)
		if err != nil {
			return err
		}
		if strings.Contains(keys[keyOpen], ticket) {
			c.ID = keys[keyOpen]
			return nil
		}
		if c.isFullEtcd(ctx, s) {
			return tell(c.meetWhileFull(ctx, s, ticket, terms))
		}
		if offer := ticket + " " + terms; keys[own] != offer {
			keys[own] = offer
			lease, err = s.putLeased(ctx, own, offer)
		} else {
			_, err = s.KeepAliveOnce(ctx, lease)
		}
		if err != nil {
			return err
		}
		id, err := c.matchOffers(keys, terms)
		if err == nil {
			return c.open(ctx, s, id, keys)
		}
		return tell(err)
	})
	return advice.Tag(err, ErrAbsent)
}

func (s store) putLeased(ctx context.Context, key, value string) (clientv3.LeaseID, error) {
	lease, err := s.Grant(ctx, int64(requestTimeout.Seconds()))
	if err != nil {
		return 0, err
	}
	_, err = s.Put(ctx, key, value, clientv3.WithLease(lease.ID))
	return lease.ID, err
}

// terms is what all nodes must have in common.
func (c cluster) terms() (string, error) {
	fingerprint, err := c.derive(fmt.Sprint("terms ", c.Members))
	return fmt.Sprintf("%.16s %s", fingerprint, c.Version), err
}

// absent names the nodes on which no command waits.
func (m *clusterMove) absent(keys map[string]string) []string {
	return m.names(func(i int) bool { return keys[keyReady+m.Members[i].Name] == "" })
}

// matchOffers returns the ID of a move that all nodes are ready for.
func (m *clusterMove) matchOffers(keys map[string]string, terms string) (id string, _ error) {
	if absent := m.absent(keys); len(absent) > 0 {
		return "", fmt.Errorf("this command is not running on %s", strings.Join(absent, ", "))
	}
	_, version, _ := strings.Cut(terms, " ")
	for _, node := range m.Members {
		ticket, theirs, _ := strings.Cut(keys[keyReady+node.Name], " ")
		if _, other, _ := strings.Cut(theirs, " "); other != version {
			return "", fmt.Errorf("%s has keelson %s, and this node has %s", node.Name, other, version)
		}
		if theirs != terms {
			return "", fmt.Errorf("%s has a different %s or member list", node.Name, m.TLS.Secret)
		}
		id += ticket
	}
	return id, nil
}

// open begins the move, and uses up the offers, so that no command is part of two moves.
func (c cluster) open(ctx context.Context, s store, id string, offers map[string]string) error {
	var unchanged []clientv3.Cmp
	for _, node := range c.Members {
		unchanged = append(unchanged, clientv3.Compare(clientv3.Value(keyReady+node.Name), "=", offers[keyReady+node.Name]))
	}
	result, err := s.Txn(ctx).If(unchanged...).Then(clientv3.OpPut(keyOpen, id), clientv3.OpDelete(keyReady, clientv3.WithPrefix())).Commit()
	if err != nil {
		return err
	}
	if !result.Succeeded {
		return errors.New("a node is no longer ready")
	}
	c.ID = id
	return nil
}

// confirm returns when every node has the move in its journal.
func (c cluster) confirm(ctx context.Context) error {
	return c.awaitStore(ctx, answerTimeout, "the other nodes", func(ctx context.Context, s store) error {
		if c.Full {
			return c.echo(ctx, s, kindConfirm, c.ID, "this command has stopped")
		}
		keys, _, err := s.read(ctx)
		if own := keyPending + c.Members[c.Self].Name; err == nil && keys[own] != c.ID {
			keys[own] = c.ID
			_, err = s.Put(ctx, own, c.ID)
		}
		if absent := c.names(func(i int) bool { return keys[keyPending+c.Members[i].Name] != c.ID }); err == nil && len(absent) > 0 {
			return fmt.Errorf("this command has stopped on %s", strings.Join(absent, ", "))
		}
		return err
	})
}

// derive returns a secret that all nodes can compute. One that was sent through the datastore would end up in backups.
func (c cluster) derive(purpose string) (string, error) {
	text, err := os.ReadFile(c.Root + c.TLS.Secret)
	if err != nil {
		return "", err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			key, err := hkdf.Key(sha256.New, block.Bytes, nil, "keelson migrate "+purpose, sha256.Size)
			return hex.EncodeToString(key), err
		}
	}
	return "", fmt.Errorf("%s has no private key", c.TLS.Secret)
}
