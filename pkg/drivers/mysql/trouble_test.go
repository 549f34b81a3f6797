package mysql_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestReadOnly: nothing is appended to a server that has become read-only, even by a user
// with all rights and an old connection.
func TestReadOnly(t *testing.T) {
	suite.Opened(t, t.Name())
	log, head := suite.Impatient(t), eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	suite.Server.SetReadOnly(t, true)
	b := sharedtest.Put(head, "b")
	if err := log.Append(context.Background(), &b); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("Append: %v, want ErrUnavailable", err)
	}
	suite.Server.SetReadOnly(t, false)
	sharedtest.AppendPut(t, log, &head, "b")
}

// TestNotDurable: when commits become less durable, nothing more is appended, but the
// data can still be read.
func TestNotDurable(t *testing.T) {
	log, head := suite.Opened(t, t.Name()), eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	execSQL(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
	b := sharedtest.Put(head, "b")
	if err := log.Append(context.Background(), &b); !errors.Is(err, mysql.ErrNotDurable) {
		t.Errorf("Append: %v, want ErrNotDurable", err)
	}
	if got, err := log.Head(context.Background()); err != nil || got != head.Position {
		t.Errorf("Head: %d, %v", got, err)
	}
	if _, err := mysql.Open(context.Background(), mysql.Options{URL: url(t, t.Name()), Logger: sharedtest.Quiet()}); !errors.Is(err, mysql.ErrNotDurable) {
		t.Errorf("Open: %v, want ErrNotDurable", err)
	}
	execSQL(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 1")
	sharedtest.AppendPut(t, log, &head, "b")
}

// TestBeyondHead: records beyond the head are damage, and are not overwritten.
func TestBeyondHead(t *testing.T) {
	log, head := suite.Opened(t, t.Name()), eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	execSQL(t, "INSERT INTO "+database(t.Name())+".keelson_log (seq, position, revision, header, bytes) VALUES (2, 2, 2, '', 0)")
	b := sharedtest.Put(head, "b")
	if err := log.Append(context.Background(), &b); !errors.Is(err, eventlog.ErrCorrupt) {
		t.Errorf("Append: %v, want ErrCorrupt", err)
	}
}

// TestStatements: a batch that is too large for one statement is sent in several, all or
// nothing.
func TestStatements(t *testing.T) {
	log, other := suite.Opened(t, t.Name()), suite.Opened(t, t.Name())
	log.SetMaxPacket(64 << 10)
	b := eventlog.Batch{ID: eventlog.NewBatchID()}
	for i := range int64(40) {
		b.Records = append(b.Records, eventlog.Record{
			Seq: i + 1, Position: 1, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 1, Sub: i},
			Key: fmt.Appendf(nil, "%d", i), Value: []byte(strings.Repeat("'\\\x00", 3000)), CreateRevision: 1, Version: 1,
		})
	}
	if err := log.Append(context.Background(), &b); err != nil {
		t.Fatal(err)
	}
	if tail, err := other.Tail(context.Background(), 0, 1); err != nil || len(tail) != 1 || len(tail[0].Records) != len(b.Records) {
		t.Fatalf("Tail: %d batches, %v", len(tail), err)
	}
	late := b
	late.ID = eventlog.NewBatchID()
	deliver, err := other.DelayAppend(&eventlog.Batch{ID: late.ID, Base: 1, Records: sharedtest.Put(eventlog.Head{Position: 1, Seq: 40, Revision: 1}, "late").Records})
	if err != nil {
		t.Fatal(err)
	}
	sharedtest.AppendPut(t, log, &eventlog.Head{Position: 1, Seq: 40, Revision: 1}, "b")
	if appended, err := deliver(); err != nil || appended {
		t.Errorf("a batch behind another: %v, %v", appended, err)
	}
	large := sharedtest.Put(eventlog.Head{Position: 2, Seq: 41, Revision: 2}, "large")
	large.Records[0].Value = make([]byte, 60<<10)
	if err := log.Append(context.Background(), &large); !errors.Is(err, mysql.ErrUnsuited) {
		t.Errorf("a value that no statement has room for: %v", err)
	}
}

// TestRefused: URLs that Open refuses.
func TestRefused(t *testing.T) {
	suite.Refused(t, map[string]sharedtest.Refused{
		"scheme":       {URL: "postgres://u:" + mytest.Password + "@h/d", Want: mysql.ErrURL},
		"port":         {URL: "mysql://u:" + mytest.Password + "@h:x/d", Want: mysql.ErrURL},
		"slash":        {URL: "mysql://u:a/" + mytest.Password + "@h/d", Want: mysql.ErrURL},
		"parameter":    {URL: "mysql://u:" + mytest.Password + "@h/d?ssl-mode=" + mytest.Password, Want: mysql.ErrURL},
		"no parameter": {URL: "mysql://u:" + mytest.Password + "@h/d?" + mytest.Password + "=1", Want: mysql.ErrURL},
	}, mytest.Password)
}
