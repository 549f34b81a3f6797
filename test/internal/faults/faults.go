// Package faults has common code for tests of several servers under faults: repeatable
// random numbers, waits with a limit, and clients (with package linearizable) whose
// responses and watches are compared with the log.
package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/test/harness"
)

// Patience limits every wait. Normally all are much shorter.
const Patience = 3 * time.Minute

// Number returns the number in an environment variable, or otherwise.
func Number(t testing.TB, variable string, otherwise uint64) uint64 {
	t.Helper()
	env := os.Getenv(variable)
	if env == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(env, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q: it is a number", variable, env)
	}
	return n
}

// Rounds returns how often each fault happens: KEELSON_CRASH_ROUNDS, or 1.
func Rounds(t testing.TB) uint64 {
	t.Helper()
	return Number(t, "KEELSON_CRASH_ROUNDS", 1)
}

// UpTo returns a random time below d.
func UpTo(rnd *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rnd.Int64N(int64(d)))
}

// Signal sends s to a server.
func Signal(t testing.TB, victim *harness.Server, s syscall.Signal) {
	t.Helper()
	if s == syscall.SIGKILL || s == syscall.SIGTERM {
		victim.ExpectExit()
	}
	if err := syscall.Kill(victim.PID(), s); err != nil {
		t.Fatal(err)
	}
}

// NewClient returns a client of these endpoints. It drops a connection without a response
// for 2 seconds.
func NewClient(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialTimeout: Patience,
		DialKeepAliveTime: time.Second, DialKeepAliveTimeout: time.Second,
		Logger: zap.NewNop(), // it would warn of every failed request
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Retry calls f until it succeeds, and returns how long that took.
func Retry(t testing.TB, what string, f func(context.Context) error) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		err := f(ctx)
		cancel()
		if err == nil {
			return time.Since(began)
		}
		if t.Failed() { // its server may have crashed
			t.Fatalf("gave up after an earlier failure: %s: %v", what, err)
		}
		if time.Since(began) > Patience {
			t.Fatalf("%s does not succeed within %v: %v", what, Patience, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Serves waits until a server answers a write and a linearizable read after a fault, and
// returns how long that took.
func Serves(t testing.TB, s *harness.Server, c *clientv3.Client, name, after string) time.Duration {
	t.Helper()
	return Retry(t, "a write and a read through "+name+" after "+after, func(ctx context.Context) error {
		select {
		case <-s.Done():
			t.Fatalf("%s has ended %s:\n%s", after, name, s.LogTail(5))
		default:
		}
		_, err := c.Put(ctx, "alive", name)
		if err == nil {
			_, err = c.Get(ctx, "alive")
		}
		return err
	})
}

// Get retries while the client reconnects to the server.
func Get(t *testing.T, c *clientv3.Client, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for {
		resp, err := c.Get(ctx, key, opts...)
		if err == nil || ctx.Err() != nil || status.Code(err) != codes.Unavailable {
			return resp, err
		}
	}
}

// Value returns the value of key n, which a test can find in a file and damage.
func Value(n int) string {
	return strings.Repeat(fmt.Sprintf("%d is the value of key %d; ", n*7919, n), 40)
}
