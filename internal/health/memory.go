package health

import (
	"fmt"
	"sync/atomic"

	"github.com/keelson-io/keelson/pkg/printable"
)

// MemoryNeeded is the memory limit that would be enough while memory is short, and 0 otherwise.
// It is global because all servers in a process share one heap.
var MemoryNeeded atomic.Int64

func (r *Report) judgeMemory(n *Node) {
	if n.MemoryNeeded > 0 {
		r.add("memory", n, n.Label()+" is short of memory: it is slow, and the kernel may kill it.",
			fmt.Sprintf("Raise its memory limit to at least %s and restart it. keelson top shows what fills the store.", printable.Bytes(n.MemoryNeeded)))
	}
}
