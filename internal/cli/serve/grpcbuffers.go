package serve

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// init gives gRPC a buffer pool whose buffers have less than twice the size of a message.
// gRPC's own pool has no sizes between 32 KiB and 1 MiB, and clears each buffer as a
// whole. Most messages of a busy cluster's Raft log are in that range.
func init() {
	pool, err := mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20)
	if err != nil {
		panic(err) // this machine does not support these sizes, which are powers of 2
	}
	experimental.SetDefaultBufferPool(pool)
}
