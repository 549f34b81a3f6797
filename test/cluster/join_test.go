package cluster

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// newToken returns a token file.
func newToken(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "token")
	token, err := exec.Command(harness.KeelsonBinary(t), "token").Output()
	if err == nil {
		err = os.WriteFile(file, token, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// joiner is a node with --join, which may wait for others before it serves.
type joiner struct {
	*node
	t    *testing.T
	args []string
}

// newJoiners prepares n nodes that differ only in their addresses, and reach each other through proxies.
func newJoiners(t *testing.T, n int) (*cluster, []*joiner) {
	t.Helper()
	c, token := &cluster{t: t, dir: harness.TempDir(t)}, newToken(t)
	var urls []string
	for range n {
		urls = append(urls, "unixs://"+c.newNode().proxy.Socket())
	}
	var all []*joiner
	for i, x := range c.nodes {
		x.Server = c.server(x)
		x.client = faults.NewClient(t, x.Endpoint)
		all = append(all, &joiner{x, t, []string{
			"--name", x.name, "--data-dir", "data", "--listen-client-urls", x.Endpoint, "--heartbeat-interval", "50",
			"--listen-peer-urls", "unixs://" + filepath.Join(c.dir, x.name), "--initial-advertise-peer-urls", urls[i],
			"--token-file", token, "--join", strings.Join(urls, ","), "--cluster-size", "3",
		}})
	}
	return c, all
}

// launch kills the process, if there is one, and starts another with an empty log.
func (j *joiner) launch() {
	if j.Process != nil {
		j.Kill()
		if err := os.Remove(j.LogFile); err != nil {
			j.t.Fatal(err)
		}
	}
	j.Process = harness.StartProcess(j.t, j.Dir, j.name, j.Program, j.args...)
}

func (j *joiner) wipe() {
	j.Kill()
	if err := os.RemoveAll(filepath.Join(j.Dir, "data")); err != nil {
		j.t.Fatal(err)
	}
}

func (j *joiner) said(text string) bool { return bytes.Contains(j.Log(), []byte(text)) }

func (j *joiner) says(text string) {
	j.t.Helper()
	harness.Eventually(j.t, j.name+" logs "+text, func() bool { return j.said(text) })
}

const (
	saysReady   = "ready to serve client requests"
	saysFounds  = "no node has a cluster: creating one"
	saysWaiting = "cannot join the cluster yet"
)

// formed waits for the nodes, and checks that they are the voters of one cluster.
func (c *cluster) formed(all []*joiner) {
	c.t.Helper()
	for _, j := range all {
		j.says(saysReady)
	}
	for _, j := range all {
		faults.Retry(c.t, "the members of "+j.name, func(ctx context.Context) error {
			list, err := j.client.MemberList(ctx)
			if err != nil {
				return err
			}
			for _, m := range list.Members {
				if m.IsLearner || len(list.Members) != len(all) {
					c.t.Fatalf("%s has the members %v", j.name, list.Members)
				}
			}
			return nil
		})
	}
}

// TestJoinUnderFaults forms a cluster across a partition while its nodes are killed, and then
// replaces the leader's and another node's disk while clients write.
func TestJoinUnderFaults(t *testing.T) {
	tier.Full(t)
	t.Parallel() // mostly waiting
	rnd := testaid.NewRandom(t)
	c, all := newJoiners(t, 3)
	cutOff := all[rnd.IntN(3)]
	cutOff.proxy.Block(func(int) bool { return true })
	for _, j := range all {
		j.launch()
	}
	for _, j := range all {
		if j.says(saysWaiting); j.said(saysFounds) {
			t.Fatalf("%s has founded a cluster without %s", j.name, cutOff.name)
		}
	}
	c.heal(true)
	var founder *joiner
	harness.Eventually(t, "a node founds the cluster", func() bool {
		for _, j := range all {
			if j.said(saysFounds) {
				founder = j
			}
		}
		return founder != nil
	})
	founder.launch()
	for range 6 * faults.Rounds(t) {
		time.Sleep(faults.UpTo(rnd, time.Second)) // a random step of joining
		all[rnd.IntN(3)].launch()
	}
	c.formed(all)

	// The clients use the node that keeps its disk: a learner would end their watches.
	leader := slices.Index(c.nodes, c.leader())
	load := c.startLoad(faults.StartLoad(t, rnd), c.nodes[(leader+2)%3])
	for _, j := range []*joiner{all[leader], all[(leader+1)%3]} {
		load.Flows("before a disk is lost")
		j.wipe()
		j.launch()
		c.formed(all)
	}
	c.finish(load, c.nodes...)
}

// TestReplacementNeedsMajority: an empty node waits while only one other node is up.
func TestReplacementNeedsMajority(t *testing.T) {
	t.Parallel() // mostly waiting
	c, all := newJoiners(t, 3)
	first, second, third := all[0], all[1], all[2]

	// A killed single server may have its only write in the journal.
	args := third.args
	third.args = []string{"--data-dir", "data", "--listen-client-urls", third.Endpoint}
	third.launch()
	third.says(saysReady)
	faults.Retry(t, "a put", func(ctx context.Context) error {
		_, err := third.client.Put(ctx, "k", "v")
		return err
	})
	third.args = args
	for _, j := range []*joiner{third, second, first} {
		j.launch()
	}
	c.formed(all)

	second.Kill()
	third.wipe()
	third.launch()
	third.says("has no leader")
	second.launch()
	c.formed(all)
	faults.Retry(t, "a get", func(ctx context.Context) error {
		got, err := third.client.Get(ctx, "k")
		if err == nil && got.Count != 1 {
			t.Fatal("the single server's key is lost")
		}
		return err
	})
}
