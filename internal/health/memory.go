package health

import (
	"fmt"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// MemoryNeeded is the memory limit that would be enough while memory is short, and 0 otherwise.
// It is global because all servers in a process share one heap.
var MemoryNeeded atomic.Int64

// MemoryAllowed is the kernel's memory limit while the process plans to use more, and 0 otherwise.
var MemoryAllowed atomic.Int64

func (r *Report) judgeMemory(n *Node) {
	if n.MemoryNeeded > 0 {
		r.add(CodeMemory, n, n.Label()+" is short of memory: it is slow, and the kernel may kill it.",
			fmt.Sprintf("Raise its memory limit to at least %dMiB and restart it. Also raise or unset --memory-bytes and GOMEMLIMIT, if they are set.",
				(n.MemoryNeeded+1<<20-1)>>20)) // whole MiB, because Go crashes on a fraction in GOMEMLIMIT
	}
	if n.MemoryAllowed > 0 {
		r.add(CodeMemoryLimit, n, fmt.Sprintf("%s plans to use more than the %s of memory that the kernel allows it, and may be killed.", n.Label(), printable.Bytes(n.MemoryAllowed)),
			"Raise its cgroup's limit. Or unset --memory-bytes, --cache-bytes, --response-bytes and GOMEMLIMIT, and restart it.")
	}
}
