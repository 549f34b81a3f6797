package simulation

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/health"
)

// The monitoring service has an address that is reserved for documentation. No incident cuts it off.
const (
	monitorIP      = "198.51.100.2"
	monitorAddress = monitorIP + ":80"
)

// originCodes say that the data is not what the servers had before. They stay until the operator acts.
var originCodes = []health.Code{"restored", "restored-foreign", "interim-data", "newer-backup", "rollback"}

// startMonitor receives the heartbeats.
func (w *world) startMonitor() {
	s := &sockets{net: w.net, adapter: newAdapter()}
	w.net.plug(s.adapter, netip.MustParseAddr(monitorIP))
	l := must(s.Listen(context.Background(), net.ListenConfig{}, "tcp", monitorAddress))
	record := func(_ http.ResponseWriter, r *http.Request) {
		w.locked(func() {
			for _, m := range w.machines {
				if m.ip == netip.MustParseAddrPort(r.RemoteAddr).Addr() {
					m.beaten = time.Now()
				}
			}
		})
	}
	go func() { check(http.Serve(l, http.HandlerFunc(record))) }()
}

// checkAlarms judges each report that the operator gets from a wanted machine.
func (w *world) checkAlarms(m *machine, r *health.Report) {
	tolerated := w.destroyed <= w.tolerates && !w.overlapped
	harmless := (w.destroyed == 0 || tolerated) && !w.rewound && !w.split && !w.hasUninvited()
	if harmless && hasProblem(r, originCodes...) {
		w.fail(ruleFalseAlarm, "%s reports %v", m, r.Problems)
	}
	switch {
	case !hasProblem(r, originCodes...) && !hasProblem(r, health.CodePurgeRevived):
		m.alarmed = time.Time{}
	case m.alarmed.IsZero():
		m.alarmed = time.Now()
	case m.beaten.After(m.alarmed.Add(time.Second)):
		w.fail(ruleHeartbeat, "%s has sent its heartbeat despite %v", m, r.Problems)
	}
}

// checkHeartbeats rarely has to wait, because it accepts a heartbeat from before a short round.
func (w *world) checkHeartbeats() {
	for _, m := range w.with(wanted) {
		beats := w.within(2*time.Minute, func() bool { return time.Since(m.beaten) < 2*time.Minute })
		if !beats && len(m.status().Problems) == 0 {
			w.fail(ruleHeartbeat, "all is well, but %s sends no heartbeat", m)
		}
	}
}

// expectProblem waits until keelson status has one of the codes.
func (a *actor) expectProblem(codes ...health.Code) {
	reports := func(m *machine) bool { return m.on && hasProblem(m.status(), codes...) }
	for began := time.Now(); !slices.ContainsFunc(a.with(wanted), reports); a.sleep(5 * time.Second) {
		if time.Since(began) > 3*time.Minute {
			a.fail(ruleReported, "keelson status reports none of %v", codes)
		}
	}
}

// expectSilence checks that a problem stops the heartbeats of the whole site.
func (a *actor) expectSilence(code health.Code) {
	a.expectProblem(code)
	a.sleep(10 * time.Second)
	began := time.Now()
	a.sleep(2 * time.Minute)
	for _, m := range a.with(wanted) {
		if m.beaten.After(began) {
			a.fail(ruleHeartbeat, "%s has sent its heartbeat despite %s", m, code)
		}
	}
}

func shipsToBucket(w *world) bool { return w.site.continuous == inBucket && isTidy(w) }

// longOutage of the bucket may include a start of all servers.
func (a *actor) longOutage() {
	a.note("the bucket is away")
	a.bucket.refuses++
	if a.maybe() {
		a.whileOff(func(*machine) {})
	}
	a.expectSilence(health.CodeContinuousBackup)
	a.note("the bucket is back")
	a.bucket.refuses--
}

func shipsAlone(w *world) bool { return shipsToBucket(w) && !isCluster(w) }

// outageWithoutVolume limits the backup's lag, as the Helm chart does. Only a long outage of the bucket may fail a write.
func (a *actor) outageWithoutVolume() {
	m := a.with(wanted)[0]
	a.whileOff(func(m *machine) { m.set("continuous-backup-max-lag", "1m") })
	a.settleMidway()
	for _, outage := range []time.Duration{50 * time.Second, 2 * time.Minute} {
		a.note("the bucket is away for %v", outage)
		a.bucket.refuses++
		for began := time.Now(); time.Since(began) < outage; a.sleep(time.Second) {
			elapsed := time.Since(began)
			if accepted := a.clients.put(m, ""); accepted && elapsed > 70*time.Second || !accepted && elapsed < 50*time.Second {
				a.fail(ruleShipping, "%v into the outage, %s accepts a write: %t", elapsed, m, accepted)
			}
		}
		a.bucket.refuses--
		if !a.within(20*time.Second, func() bool { return a.clients.put(m, "") }) {
			a.fail(ruleShipping, "%s refuses writes after the outage", m)
		}
		a.awaitBackup()
	}
	a.whileOff(func(m *machine) { m.set("continuous-backup-max-lag", "") })
}

func (a *actor) longDowntime() {
	m := a.take()
	a.powerOff(m)
	a.expectSilence(health.CodeDown)
	m.boot()
}
