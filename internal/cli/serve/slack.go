package serve

import (
	"runtime"
	"time"

	"github.com/sirupsen/logrus"
)

// Timer slack is how much later than requested Linux may end a thread's sleep. While a
// request is under way, Go's runtime polls: its monitor thread sleeps for 20 µs at a time,
// and a thread that looks for work for 3 µs. With more slack they wake up less often, which
// saves CPU time (bench/choices.md). A socket, a disk or a lock still wakes a thread at once.
//
// The price: the runtime takes up to twice the slack to pass the processor of a thread in
// a system call on to another thread.
const (
	linuxSlack   = 50 * time.Microsecond // what a process inherits, unless an operator changes it
	relaxedSlack = time.Millisecond
)

// defaultSlack returns the timer slack for a server with so many processors.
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
	log.WithField("timer-slack", timerSlack().String()).Info("set the timer slack of all threads")
}
