package serve

import (
	"testing"
	"time"
)

func TestDefaultSlack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		inherited  time.Duration
		processors int
		want       time.Duration
	}{
		"one processor":       {linuxSlack, 1, linuxSlack},
		"two":                 {linuxSlack, 2, time.Millisecond},
		"four":                {linuxSlack, 4, time.Millisecond},
		"five":                {linuxSlack, 5, linuxSlack},
		"TimerSlackNSec=":     {time.Microsecond, 2, time.Microsecond},
		"a real-time process": {0, 2, 0},
	} {
		if got := defaultSlack(c.inherited, c.processors); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
