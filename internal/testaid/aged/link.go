package aged

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// Link stands for the network between servers and their database, and counts its use.
type Link struct {
	Connections  atomic.Int64
	RoundTrips   atomic.Int64 // how often the database has begun to answer
	HistoryTrips atomic.Int64 // those on connections that use the history's table, from their login on

	listener net.Listener
	running  sync.WaitGroup
}

// NewLink forwards a unix socket in dir to target, which has the same base name. Each round trip takes delay longer.
func NewLink(dir, target string, delay time.Duration) (*Link, error) {
	listener, err := net.Listen("unix", filepath.Join(dir, filepath.Base(target)))
	if err != nil {
		return nil, err
	}
	l := &Link{listener: listener}
	l.running.Go(func() {
		for {
			client, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				l.running.Go(func() { l.serve(client, target, delay) })
			}
		}
	})
	return l, nil
}

func (l *Link) serve(client net.Conn, target string, delay time.Duration) {
	defer client.Close()
	l.Connections.Add(1)
	time.Sleep(delay) // TCP's handshake
	server, err := net.Dial("unix", target)
	if err != nil {
		return
	}
	var asked, ofHistory atomic.Bool
	l.running.Go(func() {
		forward(server, client, func(request []byte) {
			ofHistory.CompareAndSwap(false, bytes.Contains(request, []byte(".history ")) && bytes.Contains(request, []byte("WHERE")))
			asked.Store(true)
		})
	})
	var uncounted int64
	forward(client, server, func([]byte) {
		if !asked.Swap(false) {
			return
		}
		l.RoundTrips.Add(1)
		uncounted++
		if ofHistory.Load() {
			l.HistoryTrips.Add(uncounted)
			uncounted = 0
		}
		time.Sleep(delay)
	})
}

func forward(to, from net.Conn, before func(message []byte)) {
	defer to.Close()
	for buffer := make([]byte, 256<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		before(buffer[:n])
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// Close waits until the servers have closed their connections.
func (l *Link) Close() error {
	defer l.running.Wait()
	return l.listener.Close()
}
