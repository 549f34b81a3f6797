package hostile

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestMemoryAdvice: the limit that keelson status asks for is enough.
func TestMemoryAdvice(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := harness.StartServer(t, harness.Keelson)
	(&server{s}).fill(t, "k", 80_000, nil, 100)
	data := "--data-dir=" + filepath.Join(s.Dir, "data")
	restart := func(limit string) {
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
		s = harness.StartServer(t, harness.Keelson, data, "--memory-bytes="+limit)
	}
	// Each call also makes garbage, without which the collector would not run.
	advised := func() string {
		out, _ := exec.CommandContext(t.Context(), s.Program, "status", "--timeout=1m", "--endpoints="+s.Endpoint).CombinedOutput()
		if m := regexp.MustCompile(`short of memory(?s:.*)at least (\d+MiB)`).FindSubmatch(out); m != nil {
			return string(m[1])
		}
		return ""
	}

	restart("48MiB")
	var limit string
	harness.Eventually(t, "status reports the shortage", func() bool {
		limit = advised()
		return limit != ""
	})
	restart(limit)
	for began := time.Now(); time.Since(began) < 7*time.Second; { // a shortage is reported after 5 s
		if more := advised(); more != "" {
			t.Fatalf("with the advised %s, status asks for %s", limit, more)
		}
	}
	if out, err := exec.CommandContext(t.Context(), s.Program, "status", "--timeout=1m", "--endpoints="+s.Endpoint).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
