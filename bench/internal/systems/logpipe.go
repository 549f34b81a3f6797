package systems

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

// logPipe copies the output of a process to a file, as journald or a container runtime does.
type logPipe struct {
	r, w    *os.File
	running sync.WaitGroup
}

func newLogPipe(path string) (*logPipe, error) {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	l := new(logPipe)
	if l.r, l.w, err = os.Pipe(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	l.running.Go(func() {
		defer file.Close()
		_, _ = io.Copy(file, l.r) // until block or close
	})
	return l, nil
}

// block stops reading, and fills the pipe.
func (l *logPipe) block() error {
	if err := l.r.SetReadDeadline(time.Now()); err != nil {
		return err
	}
	l.running.Wait()
	l.running.Go(func() { _, _ = l.w.Write(make([]byte, 2<<20)) }) // until close
	return nil
}

func (l *logPipe) close() {
	_ = l.r.Close()
	_ = l.w.Close()
	l.running.Wait()
}
