package embed

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/memlimit"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/server"
)

// TestMemoryBytes gives a server 128 MiB: the defaults become smaller, and what
// was chosen stays.
func TestMemoryBytes(t *testing.T) {
	t.Parallel()
	const limit = 128 << 20
	parts := memlimit.Divide(limit)
	for _, c := range []struct {
		cfg               Config
		values, responses int64
		expiry            time.Duration
	}{
		{Config{}, store.DefaultCacheBytes, server.DefaultResponseBytes, cacheExpiry},
		{Config{MemoryBytes: limit}, parts.Values, parts.Responses, cacheExpiry},
		{Config{MemoryBytes: 12 << 30}, 32 << 20, server.DefaultResponseBytes, cacheExpiry},
		{Config{MemoryBytes: limit, CacheBytes: store.DefaultCacheBytes, ResponseBytes: -1}, store.DefaultCacheBytes, -1, 0},
	} {
		set, err := c.cfg.resolve()
		if err != nil {
			t.Fatal(err)
		}
		if set.CacheBytes != c.values || set.ResponseBytes != c.responses || set.cacheExpiry != c.expiry {
			t.Errorf("%d MiB: %d bytes of values that expire after %s, and %d of responses", c.cfg.MemoryBytes>>20, set.CacheBytes, set.cacheExpiry, set.ResponseBytes)
		}
	}
	if err := (Config{MemoryBytes: 256}).Validate(); err == nil {
		t.Error("256 bytes are enough")
	}
	s, _ := start(t, Config{MemoryBytes: limit})
	if !strings.Contains(metricsOf(t, s), "\nkeelson_memory_limit_bytes 1.34217728e+08\n") {
		t.Error("the metrics do not have the limit")
	}
}
