package postgres_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// beginningPooler returns the directory of a socket that leads to the server. Like Pgpool in
// raw mode, it opens a transaction when it sees certain statements, and never commits it.
func beginningPooler(t *testing.T, begins func(statement []byte) bool) string {
	return gateway(t, func() *pgproto3.ErrorResponse { return nil }, begins)
}

// gateway is a beginningPooler that answers a login with the result of refusal, unless that is nil.
func gateway(t *testing.T, refusal func() *pgproto3.ErrorResponse, begins func(statement []byte) bool) string {
	dir, name := testaid.ShortDir(t), ".s.PGSQL."+server.Port()
	begin, _ := (&pgproto3.Query{String: "START TRANSACTION"}).Encode(nil)
	proxy.ForTest(t, filepath.Join(dir, name), func(c proxy.Conn) {
		if e := refusal(); e != nil {
			readMessage(c.Client, 0)
			answer, _ := e.Encode(nil)
			_, _ = c.Client.Write(answer)
			return
		}
		var hidden atomic.Bool // the answer to begin is still to come
		requests := func(db, client net.Conn) {
			defer db.Close()
			for m := readMessage(client, 0); m != nil; m = readMessage(client, 1) {
				if m[0] == 'P' && begins(m) {
					hidden.Store(true)
					_, _ = db.Write(begin)
				}
				_, _ = db.Write(m)
			}
		}
		answers := func(client, db net.Conn) {
			defer client.Close()
			for m := readMessage(db, 1); m != nil; m = readMessage(db, 1) {
				if hidden.Load() {
					hidden.Store(m[0] != 'Z')
				} else {
					_, _ = client.Write(m)
				}
			}
		}
		c.Forward(filepath.Join(server.Dir(), name), requests, answers)
	})
	return dir
}

// readMessage returns a message whose length follows tag bytes, or nil at the end.
func readMessage(r io.Reader, tag int) []byte {
	m := make([]byte, tag+4)
	if _, err := io.ReadFull(r, m); err != nil {
		return nil
	}
	m = slices.Concat(m, make([]byte, binary.BigEndian.Uint32(m[tag:])-4))
	if _, err := io.ReadFull(r, m[tag+4:]); err != nil {
		return nil
	}
	return m
}

// TestPoolerOpensTransactions: a write that a pooler leaves uncommitted is never a success.
func TestPoolerOpensTransactions(t *testing.T) {
	t.Parallel()
	direct := url(t, t.Name())
	via := func(begins func([]byte) bool) string {
		return url(t, t.Name(), "host="+beginningPooler(t, begins), "sslmode=disable", "default_query_exec_mode=exec")
	}

	var armed atomic.Bool
	log, err := suite.Open(via(func(m []byte) bool { return bytes.Contains(m, []byte("WITH moved")) && armed.Swap(false) }), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	armed.Store(true)
	b := sharedtest.Put(head, "a")
	if err := log.Append(t.Context(), &b); !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("Append in an open transaction: %v, want ErrUnknown", err)
	}

	raw := via(func(m []byte) bool { return bytes.Contains(m, []byte("UPDATE")) })
	refused, err := suite.Open(raw, time.Minute, sharedtest.Quiet())
	if err == nil {
		_ = refused.Close()
	}
	if !errors.Is(err, postgres.ErrNotDurable) || !strings.Contains(err.Error(), "backend_clustering_mode=streaming_replication") {
		t.Errorf("Open: %v, want ErrNotDurable with advice", err)
	}
	if err := postgres.Place(raw).History().Put(t.Context(), "segment", []byte("x")); !errors.Is(err, postgres.ErrNotDurable) {
		t.Errorf("a write to the history: %v, want ErrNotDurable", err)
	}
	for _, at := range []string{direct, raw} { // backups still work
		in, err := postgres.OpenReadOnly(t.Context(), at)
		if err != nil {
			t.Fatal(err)
		}
		_ = in.Close()
	}
}
