package outbox

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
)

// reader takes delay for each line.
type reader struct {
	text  strings.Builder
	delay time.Duration
	err   error
}

func (r *reader) Write(p []byte) (int, error) {
	time.Sleep(r.delay)
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Write(p)
}

// reported adds up the lines about dropped lines.
func (r *reader) reported() (sum int) {
	for _, found := range regexp.MustCompile(`lines=(\d+)`).FindAllStringSubmatch(r.text.String(), -1) {
		n, _ := strconv.Atoi(found[1])
		sum += n
	}
	return sum
}

// onBoth runs a test with the log of the command, and with that of an embedded server.
func onBoth(t *testing.T, delay time.Duration, test func(t *testing.T, r *reader, log *logrus.Entry, flush func())) {
	for _, kind := range []string{"outputs", "relay"} {
		t.Run(fmt.Sprint(kind, "-", delay), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, logger := &reader{delay: delay}, logrus.New()
				logger.SetOutput(r)
				log, flush := Relay(logger.WithField("host", "k3s"))
				if kind == "outputs" {
					SetOutputs(logger, r)
					log, flush = logger.WithField("host", "k3s"), func() { FlushLog(logger) }
				}
				test(t, r, log, flush)
			})
		})
	}
}

func TestHealthyLogIsSynchronous(t *testing.T) {
	onBoth(t, time.Millisecond, func(t *testing.T, r *reader, log *logrus.Entry, _ func()) {
		for i := range 100 {
			log.Info(i)
			log.Debug("hidden")
			if !strings.HasSuffix(r.text.String(), fmt.Sprintf("level=info msg=%d host=k3s\n", i)) {
				t.Fatalf("after line %d, the log has:\n%s", i, &r.text)
			}
		}
	})
}

// TestSlowReader: whatever the reader's speed, senders hardly wait, memory is bounded, and every line is written or counted.
func TestSlowReader(t *testing.T) {
	const lines, size, interval = 300, 10_000, 100 * time.Millisecond
	for _, delay := range []time.Duration{interval / 2, patience - 1, time.Hour} {
		onBoth(t, delay, func(t *testing.T, r *reader, log *logrus.Entry, flush func()) {
			began, before := time.Now(), DroppedLines()
			for range lines {
				log.Info("line", strings.Repeat("x", size))
				time.Sleep(interval)
			}
			if waited := time.Since(began) - lines*interval; waited > 2*patience+time.Since(began)/waitShare {
				t.Errorf("the sender waited for %v", waited)
			}
			queued := lines - int(DroppedLines()-before) - int(time.Since(began)/delay) - 1
			if queued*size > maxBytes {
				t.Errorf("%d lines are queued", queued)
			}
			log.Error("reason")
			began = time.Now()
			flush()
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("the exit takes %v", took)
			}
			if delay == time.Hour {
				time.Sleep(lines * delay)
				synctest.Wait()
			}
			written, dropped := strings.Count(r.text.String(), "msg=line"), int(DroppedLines()-before)
			if written+dropped != lines || r.reported() != dropped {
				t.Errorf("%d lines were written, %d dropped and %d reported", written, dropped, r.reported())
			}
			if !strings.Contains(r.text.String(), "msg=reason") {
				t.Error("the last line is missing")
			}
		})
	}
}

func TestFailingOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full, healthy, logger := &reader{err: io.ErrShortWrite}, new(reader), logrus.New()
		SetOutputs(logger, full, healthy)
		logger.Info("lost")
		logger.Info("lost")
		full.err = nil
		logger.Info("kept")
		if full.reported() != 2 || strings.Count(healthy.text.String(), "\n") != 3 {
			t.Errorf("the outputs have:\n%s\n%s", &full.text, &healthy.text)
		}
	})
}
