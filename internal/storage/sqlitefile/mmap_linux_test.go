package sqlitefile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestMappedMemory: by the kernel's own count, reads all over a file map no more than the limit.
// The file is written at once, like a copy, so the kernel may cache it in large pieces.
func TestMappedMemory(t *testing.T) {
	t.Parallel()
	const size = 48 << 20
	file, err := os.Create(filepath.Join(t.TempDir(), "mapped-memory"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	m := newMapping(file)
	defer m.close()
	m.limit.Store(size / 3 / mappedWindow)
	for page := range int64(size / PageSize) {
		if m.page(page); page%100 == 1 {
			m.missed((page - 1) * PageSize)
		}
	}
	if got := resident(t, file); got != 0 {
		t.Errorf("%d bytes are mapped although reads miss the page cache", got)
	}
	for _, page := range testaid.NewRandom(t).Perm(size / PageSize) {
		m.page(int64(page))
	}
	if got := resident(t, file); got == 0 || got > size/3 {
		t.Errorf("%d of %d bytes are mapped", got, size)
	}
	m.began = m.began.Add(-2 * roundTime)
	m.tick()
	if got := resident(t, file); got != 0 {
		t.Errorf("%d bytes are mapped after a round without use", got)
	}
}

// resident returns how many bytes of a mapped file count as memory of this process.
func resident(t *testing.T, file *os.File) int {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(maps), filepath.Base(file.Name()))
	_, rest, _ = strings.Cut(rest, "Rss:")
	var kib int
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		t.Fatalf("the mapping is not in /proc/self/smaps: %v", err)
	}
	return kib << 10
}
