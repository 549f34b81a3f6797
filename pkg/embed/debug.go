package embed

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// withPprof returns a mux with the routes of api, and those of the profiler if it is on.
func (s *settings) withPprof(api http.Handler) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/", api)
	if s.EnablePprof {
		mux.HandleFunc(pprofPath, serveProfile)
		mux.HandleFunc(pprofPath+"cmdline", serveCommandLine)
	}
	return mux
}

const pprofPath = "/debug/pprof/"

// serveProfile uses net/http/pprof if the program has imported it. Importing it here would add
// its routes to the default mux of every host, so other programs get only the profiles themselves.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	if h, pattern := http.DefaultServeMux.Handler(&http.Request{Method: http.MethodGet, URL: r.URL}); strings.Contains(pattern, pprofPath) {
		h.ServeHTTP(w, r)
		return
	}
	debug, _ := strconv.Atoi(r.URL.Query().Get("debug"))
	seconds, _ := strconv.Atoi(r.URL.Query().Get("seconds"))
	record := func(start func(io.Writer) error, stop func(), seconds int) {
		if err := start(w); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		jobs.Sleep(r.Context(), time.Duration(seconds)*time.Second)
		stop()
	}
	switch name := strings.TrimPrefix(r.URL.Path, pprofPath); {
	case name == "profile":
		record(pprof.StartCPUProfile, pprof.StopCPUProfile, cmp.Or(seconds, 30))
	case name == "trace":
		record(trace.Start, trace.Stop, cmp.Or(seconds, 1))
	case name == "symbol": // profiles contain their symbols
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "num_symbols: 0\n")
	case name == "":
		for _, p := range pprof.Profiles() {
			_, _ = io.WriteString(w, p.Name()+"\n")
		}
	case pprof.Lookup(name) != nil && seconds == 0:
		_ = pprof.Lookup(name).WriteTo(w, debug)
	default:
		http.Error(w, "no such profile; delta profiles need a program that imports net/http/pprof", http.StatusNotFound)
	}
}

// serveCommandLine is pprof.Cmdline without the values, any of which may be a secret.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, strings.Join(withoutValues(os.Args), "\x00"))
}

var flagName = regexp.MustCompile(`^--[a-z0-9-]+(=|$)`)

// withoutValues masks all of a command line except the program and the names of flags.
func withoutValues(args []string) []string {
	masked := slices.Clone(args)
	for i := 1; i < len(args); i++ {
		if name := flagName.FindString(args[i]); name != args[i] {
			masked[i] = name + "xxxxx"
		}
	}
	return masked
}

// evictor keeps one client from holding all connections to the metrics URLs, which would
// fail the kubelet's probes. Beyond its limit it closes the oldest connection of the host
// that has the most.
type evictor struct {
	limit int

	mu    sync.Mutex
	conns []net.Conn // mu; oldest first
}

// track is http.Server.ConnState.
func (e *evictor) track(conn net.Conn, state http.ConnState) {
	if victim := e.update(conn, state); victim != nil {
		// Closing a TLS connection may wait for its client, and this is the accept loop.
		go func() { _ = victim.Close() }()
	}
}

// update returns the connection to close, if any.
func (e *evictor) update(conn net.Conn, state http.ConnState) (victim net.Conn) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch state {
	case http.StateNew:
		e.conns = append(e.conns, conn)
	case http.StateClosed, http.StateHijacked:
		e.conns = slices.DeleteFunc(e.conns, func(c net.Conn) bool { return c == conn })
	}
	if len(e.conns) <= e.limit {
		return nil
	}
	host := func(c net.Conn) string {
		name, _, _ := net.SplitHostPort(c.RemoteAddr().String())
		return name
	}
	counts, most := make(map[string]int), 0
	for _, c := range e.conns {
		counts[host(c)]++
		most = max(most, counts[host(c)])
	}
	at := slices.IndexFunc(e.conns, func(c net.Conn) bool { return counts[host(c)] == most })
	victim = e.conns[at]
	e.conns = slices.Delete(e.conns, at, at+1)
	return victim
}
