package serve

import (
	"runtime"
	"time"

	"github.com/sirupsen/logrus"
)

// Timer slack is how long Linux may delay a thread's wakeup. While a request is in flight,
// Go's runtime polls: its monitor thread sleeps for 20 µs at a time, and a thread that looks
// for work sleeps for 3 µs. With more slack they wake less often, which saves CPU time
// (bench/choices.md). Sockets, disks and locks still wake a thread immediately.
//
// The cost is that the runtime takes up to twice the slack to hand off the processor of a
// thread that is blocked in a system call.
const (
	linuxSlack   = 50 * time.Microsecond // what a process inherits, unless an operator changes it
	relaxedSlack = time.Millisecond
)

// defaultSlack returns the timer slack for a server with this many processors.
func defaultSlack(inherited time.Duration, processors int) time.Duration {
	switch {
	case inherited != linuxSlack:
		return inherited
	case processors < 2: // each fsync would hold up all reads
		return inherited
	case processors > 4: // the runtime starts idle processors one by one, and each may sleep first
		return inherited
	}
	return relaxedSlack
}

// applyTimerSlack sets the timer slack of the process; 0 is the default. The server works
// with any slack, so a failure does not stop it.
func applyTimerSlack(log *logrus.Entry, slack time.Duration) {
	failure := logrus.WarnLevel
	if slack == 0 {
		inherited := timerSlack()
		if slack = defaultSlack(inherited, runtime.GOMAXPROCS(0)); slack == inherited {
			return
		}
		failure = logrus.DebugLevel // nobody has asked for it
	}
	if err := setTimerSlack(slack); err != nil {
		log.WithError(err).Log(failure, "--timer-slack has no effect: it needs Linux, and a keelson that is built with CGO_ENABLED=0")
		return
	}
	log.WithField("timer-slack", timerSlack().String()).Debug("set the timer slack of all threads")
}
