package postgres

import (
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestMissingDatabaseIsNoTLSError(t *testing.T) {
	t.Parallel()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer func() { _ = l.Close() }()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			request, _ := pgproto3.NewBackend(conn, conn).ReceiveStartupMessage()
			reply, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: "3D000", Message: "no such database"}).Encode(nil)
			if _, ok := request.(*pgproto3.SSLRequest); ok {
				reply = []byte("N")
			}
			_, _ = conn.Write(reply)
			_ = conn.Close()
		}
	}()
	_, err = Open(t.Context(), Options{URL: "postgres://u@" + l.Addr().String() + "/d"})
	if !isCode(err, "3D000") || strings.Contains(err.Error(), "TLS") {
		t.Error(err)
	}
}
