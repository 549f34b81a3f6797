package cluster

import (
	"context"
	"net"
	"testing"
	"time"
)

// RecheckPause is how soon the peer port ends the call of a node that is no member any more.
const RecheckPause = recheckPause

// AddFormatless asks the node to add a newcomer of a build that reads no roster.
func (n *Node) AddFormatless(ctx context.Context, peerURL string) error {
	_, err := n.addNewcomer(ctx, profile{PeerURLs: []string{peerURL}})
	return err
}

// hostsFunc is a resolver without SRV records.
type hostsFunc func(host string) ([]string, error)

func (f hostsFunc) LookupHost(_ context.Context, host string) ([]string, error) { return f(host) }

func (hostsFunc) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, nil
}

// SetHosts replaces DNS for --join. The test must not be parallel.
func SetHosts(t *testing.T, lookup func(host string) ([]string, error)) {
	set[resolver](t, &dns, hostsFunc(lookup))
}

// No cluster calls the first node of most tests.
func init() { firstNodePause = 100 * time.Millisecond }

// SetFirstNodePause changes firstNodePause. The test must not be parallel.
func SetFirstNodePause(t *testing.T, pause time.Duration) { set(t, &firstNodePause, pause) }

func set[T any](t *testing.T, variable *T, value T) {
	before := *variable
	*variable = value
	t.Cleanup(func() { *variable = before })
}

// SetWitnessInterval changes witnessInterval. The test must not be parallel.
func SetWitnessInterval(t *testing.T, d time.Duration) { set(t, &witnessInterval, d) }

// SetSteadyTime changes steadyTime. The test must not be parallel.
func SetSteadyTime(t *testing.T, d time.Duration) { set(t, &steadyTime, d) }
