package outbox

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
)

var droppedLines atomic.Int64

// DroppedLines returns how many log lines this process has dropped, summed over the outputs.
func DroppedLines() int64 { return droppedLines.Load() }

func countLine() { droppedLines.Add(1) }

const droppedText = "log lines were dropped, because this output was blocked, too slow or failing"

// outputs is the writer of a logger that never blocks.
type outputs struct {
	writers []io.Writer
	queues  []*Queue // one for each writer
}

// SetOutputs makes logger write to all writers, each through its own queue.
func SetOutputs(logger *logrus.Logger, writers ...io.Writer) {
	out := &outputs{writers: writers}
	for _, w := range writers {
		out.queues = append(out.queues, &Queue{OnDrop: countLine, Report: func(dropped int) error {
			entry := logger.WithField("lines", dropped).WithTime(time.Now())
			entry.Level, entry.Message = logrus.WarnLevel, droppedText
			line, err := logger.Formatter.Format(entry)
			if err == nil {
				_, err = w.Write(line)
			}
			return err
		}})
	}
	logger.SetOutput(out)
}

// Write never fails, because logrus would report that on stderr, which may block.
func (o *outputs) Write(p []byte) (int, error) {
	line := bytes.Clone(p)
	for i, w := range o.writers {
		o.queues[i].Send(len(line), func() error {
			_, err := w.Write(line)
			return err
		})
	}
	return len(p), nil
}

// FlushLog flushes the queues that SetOutputs has given to logger.
func FlushLog(logger *logrus.Logger) {
	var flushing sync.WaitGroup
	for _, q := range logger.Out.(*outputs).queues {
		flushing.Go(q.Flush)
	}
	flushing.Wait()
}

// Relay returns a log that passes its entries to host through a queue, and that queue's Flush.
// A host that already has queues is returned as it is, and its owner flushes it.
func Relay(host *logrus.Entry) (log *logrus.Entry, flush func()) {
	if _, queued := host.Logger.Out.(*outputs); queued {
		return host, func() {}
	}
	r := relay{host.Logger, &Queue{OnDrop: countLine, Report: func(dropped int) error {
		host.WithField("lines", dropped).Warn(droppedText)
		return nil
	}}}
	log = host.Dup()
	log.Logger = &logrus.Logger{
		Out: io.Discard, Formatter: r, ReportCaller: host.Logger.ReportCaller, ExitFunc: host.Logger.ExitFunc,
		Level: logrus.TraceLevel, // the host's level decides, and may change
	}
	return log, r.queue.Flush
}

// relay is a logrus.Formatter that leaves hooks, formatting and writing to another logger.
type relay struct {
	host  *logrus.Logger
	queue *Queue
}

func (r relay) Format(e *logrus.Entry) ([]byte, error) {
	if r.host.IsLevelEnabled(e.Level) {
		entry, level, text := e.Dup(), e.Level, e.Message
		entry.Logger = r.host
		r.queue.Send(len(text)+len(fmt.Sprint(e.Data))+overhead*len(e.Data), func() error {
			entry.Log(level, text)
			return nil
		})
	}
	return nil, nil
}
