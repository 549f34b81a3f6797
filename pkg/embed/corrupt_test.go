package embed

import (
	"fmt"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestCorruptAdvice follows the advice for the alarm CORRUPT in its order: remove the node,
// add it again with an empty data directory, and disarm the alarm.
func TestCorruptAdvice(t *testing.T) {
	t.Parallel()
	dir, ctx := shortDir(t), timeout(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "k")
	sameHash(ctx, t, nodes)
	closeNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.CorruptCheckTime = 50 * time.Millisecond
	}
	nodes = readyNodes(t, configs[:2]...) // the healthy nodes elect the leader
	damaged := startNode(t, configs[2])
	client := nodes[0].client
	awaitCorrupt(ctx, t, nodes[0], damaged)

	id := damaged.backend.memberID
	closeNodes(t, damaged)
	_, err := client.MemberRemove(ctx, id)
	noError(t, err)
	noError(t, os.Rename(configs[2].DataDir, configs[2].DataDir+".damaged"))
	_, err = client.MemberAdd(ctx, []string{fmt.Sprintf("unix://%s/p3", dir)})
	noError(t, err)
	configs[2].Cluster.InitialClusterState = ClusterStateExisting
	nodes = append(nodes, startNode(t, configs[2]))
	_, err = client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	noError(t, err)

	nodes[2].write(t, "after")
	sameHash(ctx, t, nodes)
	if got, err := nodes[2].client.Get(ctx, "k"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("the replaced node has %v, %v", got, err)
	}
	if list, err := client.AlarmList(ctx); err != nil || len(list.Alarms) != 0 {
		t.Errorf("the alarms are %v, %v", list, err)
	}
}
