package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/health"
)

func hasWitness(w *world) bool { return w.site.witness && w.site.nodes == 2 && !w.hasUninvited() }

func (w *world) witnessLocation() string {
	return fmt.Sprintf("s3://%s/witness-%d", bucketName, w.witnesses)
}

// moveWitness restarts one node after the other with a new witness.
func (w *world) moveWitness() {
	w.witnesses++
	for _, m := range w.with(wanted) {
		w.note("%s gets witness: %s", m, w.witnessLocation())
		m.set("witness", w.witnessLocation())
		m.restart()
	}
}

// newWitness must be able to take a node's place at once.
func (a *actor) newWitness() {
	a.moveWitness()
	a.settleMidway()
	a.toleratedLoss()
}

func (a *actor) witnessAway() {
	a.note("the bucket is away")
	a.bucket.refuses++
	a.expectProblem(health.CodeWitness, health.CodeUnchecked)
	a.note("the bucket is back")
	a.bucket.refuses--
}

// staleSurvivor boots only the node that has missed the writes of the other.
func (a *actor) staleSurvivor() {
	pair := shuffled(a.random, a.with(wanted))
	stale, alone := pair[0], pair[1]
	a.powerOff(stale)
	a.awaitRevision(a.clients.newest.revision)
	a.expectProblem(health.CodeAlone)
	a.powerOff(alone)
	stale.boot()
	a.sleep(30 * time.Second)
	_, findings := a.survey()
	if !slices.ContainsFunc(findings, func(f finding) bool { return f.says("with its own data") }) {
		a.fail(ruleReported, "keelson status does not ask for the node that ran alone:\n%s", describe(findings))
	}
	alone.boot()
}
