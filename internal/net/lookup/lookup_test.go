package lookup

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// counting returns a resolver whose nth answer is the address "n", after delay.
func counting(delay *atomic.Int64) *resolver {
	var lookups atomic.Int64
	return &resolver{names: map[string]*name{}, lookup: func(_ context.Context, host string) ([]string, error) {
		time.Sleep(time.Duration(delay.Load()))
		if host != "db" {
			return nil, &net.DNSError{Name: host, IsTimeout: host == "silent"}
		}
		return []string{strconv.FormatInt(lookups.Add(1), 10)}, nil
	}}
}

func TestSlowNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		r := counting(&delay)
		expect := func(want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			got, err := r.host(ctx, "db")
			if err != nil {
				got = []string{err.Error()}
			}
			if got[0] != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		expect("1")
		expect("2") // fast answers are not kept

		delay.Store(int64(5 * time.Second))
		expect("lookup db: the name server did not answer in time")
		if err := r.await(t.Context(), []string{"db:1"}); err != nil {
			t.Fatal(err)
		}
		expect("3")
		time.Sleep(6 * time.Second)
		expect("4") // a failover behind the name is seen

		time.Sleep(keepAnswer / 2)
		delay.Store(int64(time.Millisecond))
		expect("5") // nothing was looked up without a caller
		time.Sleep(time.Second)
		expect("7")
		expect("8")

		delay.Store(int64(5 * time.Second))
		for range 2 {
			expect("lookup db: the name server did not answer in time")
			time.Sleep(keepAnswer + Timeout)
		}
	})
}

func TestLastGoodAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error, 1)
		r := &resolver{names: map[string]*name{}, lookup: func(context.Context, string) ([]string, error) {
			time.Sleep(time.Second)
			if err := <-results; err != nil {
				return nil, err
			}
			return []string{"address"}, nil
		}}
		timeout, gone := &net.DNSError{IsTimeout: true}, &net.DNSError{IsNotFound: true}
		for i, c := range []struct{ result, want error }{{timeout, timeout}, {nil, nil}, {timeout, nil}, {gone, nil}, {gone, gone}} {
			results <- c.result
			if _, err := r.host(t.Context(), "db"); !errors.Is(err, c.want) {
				t.Errorf("call %d: %v, want %v", i, err, c.want)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestAwait(t *testing.T) {
	for _, c := range []struct {
		addresses []string
		fails     bool
	}{
		{nil, false},
		{[]string{"silent:1"}, true},
		{[]string{"unknown:1"}, false},
		{[]string{"silent:1", "db:1"}, false},
		{[]string{"silent:1", "[::1]:1"}, false},
		{[]string{"silent:1", "/run/socket"}, false},
	} {
		err := counting(new(atomic.Int64)).await(t.Context(), c.addresses)
		if (err != nil) != c.fails {
			t.Errorf("%v: %v", c.addresses, err)
		}
	}
}

func TestDialAny(t *testing.T) {
	dial := func(ctx context.Context, ip string) (net.Conn, error) {
		select {
		case <-time.After(map[string]time.Duration{"silent": time.Hour, "slow": time.Second}[ip]):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if ip == "refuses" {
			return nil, errors.New("refused")
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
	for _, c := range []struct {
		ips   []string
		takes time.Duration
		fails bool
	}{
		{[]string{"fast", "silent"}, 0, false},
		{[]string{"refuses", "fast"}, 0, false},
		{[]string{"silent", "silent", "fast"}, 2 * headStart, false},
		{[]string{"slow", "refuses"}, time.Second, false},
		{[]string{"slow", "silent"}, time.Second, false},
		{[]string{"refuses", "refuses"}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			conn, err := dialAny(t.Context(), c.ips, dial)
			if time.Since(began) != c.takes || (err != nil) != c.fails || (conn == nil) != c.fails {
				t.Errorf("%v: %v after %v", c.ips, err, time.Since(began))
			}
		})
	}
}

// TestInvalidIsNotLookedUp: while two members swap addresses, one of them has such a name.
func TestInvalidIsNotLookedUp(t *testing.T) {
	r := &resolver{names: map[string]*name{}, lookup: func(_ context.Context, host string) ([]string, error) {
		return []string{"192.0.2.1"}, nil // as a search domain with a wildcard does
	}}
	for host, isLookedUp := range map[string]bool{"3f.invalid": false, "3F.INVALID.": false, "invalid.example": true, "notinvalid": true} {
		_, err := r.host(t.Context(), host)
		if dns, _ := errors.AsType[*net.DNSError](err); isLookedUp != (err == nil) || err != nil && !dns.IsNotFound {
			t.Errorf("%s: %v", host, err)
		}
	}
}
