package witnessbucket

import (
	"sync"
)

// maxCalls limits the calls to one location. On a share that hangs, each occupies a thread for good.
const maxCalls = 16

// slots limits the running calls. Those on a share that was detached (umount -l) may never return,
// so they must not count against the share that is mounted in its place.
type slots struct {
	mounts func() string // describes the mounts under the location

	mu     sync.Mutex
	tokens chan struct{} // mu; holds one for each running call
	fullOn string        // mu; mounts when the tokens last ran out
}

// current returns the channel in which a call keeps a token while it runs.
func (s *slots) current() chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.tokens) == maxCalls {
		if now := s.mounts(); now != s.fullOn {
			s.fullOn, s.tokens = now, nil
		}
	}
	if s.tokens == nil {
		s.tokens = make(chan struct{}, maxCalls)
	}
	return s.tokens
}
