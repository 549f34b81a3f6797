package cluster

import (
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestWitnessFullDisk: a follower whose disk is full still answers heartbeats, and must not stop
// the leader.
func TestWitnessFullDisk(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disks := []*faultdisk.Disk{faultdisk.New(t, harness.KeelsonBinary(t)), faultdisk.New(t, harness.KeelsonBinary(t))}
	p := startPair(t, nil, disks[0].Program, disks[1].Program)
	load := p.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), p.nodes...)
	victim := p.others(p.leader())[0]
	p.failDisk(victim, disks[indexOf(p.nodes, victim)], failure{"a disk that is full", syscall.ENOSPC, faultdisk.Write, "/data/", ""})
	p.finish(load, p.nodes...)
}
