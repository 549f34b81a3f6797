package sqlitefile

import (
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// mapping serves pages from memory, since a system call per page would dominate a lookup.
//
// A window is mapped once enough of its pages were read, and released after a round without
// use. It is populated by a system call, during which Go runs other goroutines; a page fault
// would block a processor until the disk responds.
//
// The kernel can reclaim mapped pages, but they count as the process's resident memory. So
// the windows cover at most a quarter of what Go's memory limit has above smallLimit.
type mapping struct {
	file  *os.File
	began time.Time
	round atomic.Uint32 // how many roundTimes have passed, plus firstRound
	used  atomic.Int64  // mapped windows
	limit atomic.Int64  // the limit of used
	parts [maxParts]atomic.Pointer[mappedPart]
}

const (
	// partSize is how many addresses are reserved at once. They may go beyond the end of
	// the file, which can grow.
	partSize = 1 << 30
	maxParts = 64

	// mappedWindow is the largest page cache folio on a kernel with 4 KiB pages. Folios are
	// mapped whole, so smaller windows would undercount memory.
	mappedWindow = 2 << 20

	// firstRound is also the number of pages of a window that are read from the file
	// before the window is mapped: a quarter of them, since the rest may be on the disk.
	firstRound = mappedWindow / PageSize / 4
	roundTime  = time.Minute

	// Up to smallLimit nothing is mapped: the heap and the executable need all the memory.
	smallLimit = 128 << 20
)

// mappedPart is a part of the file.
type mappedPart struct {
	data []byte // nil: it cannot be mapped
	// windows has, for each window, the round in which it was last used. A value below
	// firstRound is the number of its pages that were read.
	windows []atomic.Uint32
}

func newMapping(file *os.File) *mapping {
	m := &mapping{file: file, began: time.Now()}
	m.tick()
	return m
}

// tick notes the time. When a new round begins, it releases windows that were unused
// since before the last round.
func (m *mapping) tick() {
	last, round := m.round.Load(), firstRound+uint32(time.Since(m.began)/roundTime)
	if last == round || !m.round.CompareAndSwap(last, round) {
		return
	}
	m.limit.Store((debug.SetMemoryLimit(-1) - smallLimit) / 4 / mappedWindow)
	for i := range m.parts {
		if part := m.parts[i].Load(); part != nil {
			m.used.Add(-part.release(round))
		}
	}
}

// page returns the content of a page, or nil if the caller must read it from the file.
// The content changes with the file. Using it panics if the file has become shorter or
// the disk fails: see leafReader.value.
func (m *mapping) page(page int64) []byte {
	if m == nil || page < 2 || page > maxParts*(partSize/PageSize) {
		return nil
	}
	at := (page - 1) * PageSize
	part := m.parts[at/partSize].Load()
	if part == nil {
		part = m.open(at / partSize)
	}
	at %= partSize
	if part.data == nil || !m.ready(part, at/mappedWindow) {
		return nil
	}
	return part.data[at : at+PageSize : at+PageSize]
}

// missed notes that the page at an offset was not in the page cache. Its window starts
// counting again: if the file does not fit into memory, mapped pages are soon evicted, and
// each fault reads many pages that nobody needs.
func (m *mapping) missed(at int64) {
	if at/partSize >= maxParts {
		return
	}
	if part := m.parts[at/partSize].Load(); part != nil && part.data != nil {
		window := &part.windows[at%partSize/mappedWindow]
		if reads := window.Load(); reads < firstRound {
			window.CompareAndSwap(reads, 0)
		}
	}
}

// open reserves the addresses of a part.
func (m *mapping) open(i int64) *mappedPart {
	part := new(mappedPart)
	if ^uint(0)>>32 != 0 { // a 32-bit system has too few addresses
		if data, err := unix.Mmap(int(m.file.Fd()), i*partSize, partSize, unix.PROT_READ, unix.MAP_SHARED); err == nil {
			*part = mappedPart{data: data, windows: make([]atomic.Uint32, partSize/mappedWindow)}
		}
	}
	if !m.parts[i].CompareAndSwap(nil, part) { // another reader was faster
		part.close()
	}
	return m.parts[i].Load()
}

// ready reports whether a window is mapped. It maps the window if it was used often
// enough.
func (m *mapping) ready(part *mappedPart, i int64) bool {
	window, round := &part.windows[i], m.round.Load()
	last := window.Load()
	switch {
	case last == round:
		return true
	case last >= firstRound:
		window.CompareAndSwap(last, round)
		return true
	case last < firstRound-1:
		window.CompareAndSwap(last, last+1)
		return false
	case m.used.Load() >= m.limit.Load():
		return false
	}
	// This fails at the end of the file, on a disk error, and on kernels before 5.14.
	if unix.Madvise(part.window(i), unix.MADV_POPULATE_READ) != nil {
		window.CompareAndSwap(last, 0)
		return false
	}
	if window.CompareAndSwap(last, round) {
		m.used.Add(1)
	}
	return true
}

func (p *mappedPart) window(i int64) []byte { return p.data[i*mappedWindow:][:mappedWindow] }

// release releases windows that were used neither in this round nor in the last. It
// returns their number.
func (p *mappedPart) release(round uint32) (n int64) {
	for i := range p.windows {
		last := p.windows[i].Load()
		if last >= firstRound && last+1 < round && p.windows[i].CompareAndSwap(last, 0) {
			_ = unix.Madvise(p.window(int64(i)), unix.MADV_DONTNEED) // the system takes the memory when it needs it
			n++
		}
	}
	return n
}

func (p *mappedPart) close() {
	if p.data != nil {
		_ = unix.Munmap(p.data) // fails only if it is not mapped
	}
}

// close unmaps the file. There must be no readers.
func (m *mapping) close() {
	for i := range m.parts {
		if part := m.parts[i].Swap(new(mappedPart)); part != nil {
			part.close()
		}
	}
}
