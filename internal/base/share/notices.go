package share

import (
	"sync"
	"time"
)

// noticeInterval is the time between two log lines about one user, who may try again
// thousands of times a second, for days.
const noticeInterval = 10 * time.Minute

// Notices remembers when the log last said something about each user.
type Notices struct {
	mu         sync.Mutex
	lastLogged map[string]time.Time // mu
}

// Due reports whether the log is to say it about who now. Then the next line is due in
// 10 minutes.
func (n *Notices) Due(who string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last, ok := n.lastLogged[who]; ok && time.Since(last) < noticeInterval {
		return false
	}
	if n.lastLogged == nil {
		n.lastLogged = make(map[string]time.Time)
	}
	n.lastLogged[who] = time.Now()
	return true
}
