package continuous

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// A running writer keeps its backup. A server with other data first stores a claim that only asks,
// and waits. A writer of any release answers a later claim with its next one, so this needs no
// heartbeat and compares no clocks:
//
//	writer-1   production
//	writer-2   a restored server asks
//	writer-3   production again; or the restored server, after Options.Patience

// askInterval is the pause after an answer, since claims are never deleted.
const askInterval = time.Hour

// slack is the time for a writer that looks often to notice a claim, and to answer.
const slack = 15 * time.Second

// Patience returns how long a running writer can take to answer: see audit.
func Patience(bucket objstore.Bucket) time.Duration {
	if _, local := bucket.(objstore.Directory); local {
		return slack
	}
	return fenceInterval + slack
}

// answersWithin returns how long the writer of a claim can take to answer, if others take up to patience.
func (h header) answersWithin(patience time.Duration) time.Duration {
	if h.Prompt {
		return min(patience, slack)
	}
	return patience
}

// Process identifies a writer to others on its machine, which need not wait if it has exited.
type Process struct {
	Namespace string `json:"namespace"` // of PID; unique to one boot, and empty if unknown
	PID       int    `json:"pid"`
}

// OwnProcess returns the zero value if the system does not identify its boot.
func OwnProcess(h system.Host) Process {
	boot, err := os.ReadFile(h.Path("/proc/sys/kernel/random/boot_id"))
	namespace, linkErr := os.Readlink(h.Path("/proc/self/ns/pid"))
	if err != nil || linkErr != nil {
		return Process{}
	}
	return Process{strings.TrimSpace(string(boot)) + namespace, h.OS().PID()}
}

// Exited reports whether p is known to have exited.
func (p Process) Exited(h system.Host) bool {
	return p.Namespace != "" && p.Namespace == OwnProcess(h).Namespace && !h.OS().Runs(p.PID)
}

// holder returns the newest claim that does not merely ask, and is not for the data named except.
// It is zero if damage hides it.
func (b *Backup) holder(ctx context.Context, except string) (header, error) {
	for n := b.writer; n > 0; n-- {
		switch claim, err := b.named(ctx, fmt.Sprintf(writerName, n)); {
		case errors.Is(err, errDamaged):
			return header{}, nil
		case err != nil, !claim.Asks && (except == "" || claim.Data != except):
			return claim.header, err
		}
	}
	return header{}, nil
}

// addClaim stores the next claim, and returns its ID.
func (s *Shipper) addClaim(ctx context.Context, b *Backup, asks bool) (string, error) {
	h := header{
		ID: rand.Text(), Name: fmt.Sprintf(writerName, b.writer+1), Data: s.name, Series: s.series(ctx), Time: s.Now().Unix(),
		Server: s.Server, Home: homeOf(s.Host, s.DataDir), Session: s.Session, Process: OwnProcess(s.Host), Asks: asks, Prompt: s.isPrompt(),
	}
	b.writer++
	return h.ID, create(ctx, s.Bucket, h.Name, frame{header: h}.encode())
}

// awaitTurn returns nil once this server may claim the backup, and errConflict if its writer is running.
func (s *Shipper) awaitTurn(ctx context.Context, b *Backup, newest Timeline, continues bool) error {
	if s.Patience == 0 || b.writer == 0 || newest.Empty() {
		return nil
	}
	holder, err := b.holder(ctx, "")
	if err != nil {
		return err
	}
	drill := drillPrefix + s.name
	revision, _ := s.Store.Revision()
	recovered := s.isNode() && bump.IsRecovery(newest.Newest.Revision, revision) // so the holder may be in the other cluster
	alone := s.Alone != nil && s.Alone()                                         // so the holder may be the original of this clone
	maybePeer := s.Shared && !recovered && !alone
	c := contender{
		own: holder.Session == s.Session, sameData: continues || cmp.Or(holder.Data, newest.tip.Data) == s.name,
		sameLog: maybePeer || s.writer != 0 || holder.Home.is(homeOf(s.Host, s.DataDir)),
		stopped: b.has(holder.Name+stoppedSuffix) || holder.Process.Exited(s.Host) || s.Silent.is(holder),
		drill:   b.has(drill), answered: time.Since(s.answered) < askInterval,
	}
	next := c.turn()
	switch s.Metrics.Drill.Store(c.drill || next == askFirst); {
	case next == claimNow:
		return nil
	case c.drill:
		return advice.Hint(fmt.Errorf("%w: it counts as a restore drill, because the backup's server (%s) was running", errConflict, holder.Server), hintDrill, drill)
	case next == stayOut:
		return advice.Hint(fmt.Errorf("%w: another running server (%s) has the backup", errConflict, holder.Server), hintRunning)
	}
	if err := s.ask(ctx, b, holder); !errors.Is(err, errSuperseded) {
		return err
	}
	// New data stays out for good, or a drill would take over when production restarts.
	answer, err := b.named(ctx, fmt.Sprintf(writerName, b.writer+1))
	names, namesErr := b.DataNames(ctx)
	switch err = cmp.Or(err, namesErr); {
	case err != nil:
	case answer.Data == s.name || slices.Contains(names, s.name):
		s.answered = time.Now()
	default:
		err = mark(ctx, s.Bucket, drill)
	}
	if err = cmp.Or(err, b.list(ctx)); err != nil {
		return err
	}
	return s.awaitTurn(ctx, b, newest, continues) // which now asks nobody
}

// ask returns errSuperseded if the writer answers.
func (s *Shipper) ask(ctx context.Context, b *Backup, holder header) error {
	last, _ := b.named(ctx, fmt.Sprintf(writerName, b.writer))
	patience := holder.answersWithin(s.Patience)
	// wasRestored needs a question that names this data. That of AskWriter names none, and a dead server's names other data.
	abandoned := last.Data == "" || last.Data != s.name && s.Now().Sub(time.Unix(last.Time, 0)) > patience
	if holder.Name == "" || holder.Name == fmt.Sprintf(writerName, b.writer) || last.Asks && abandoned { // otherwise a question is open
		if _, err := s.addClaim(ctx, b, true); err != nil {
			return err
		}
	}
	s.Log.WithField("server", holder.Server).
		Infof("taking over the continuous backup in %v, unless its previous server is still running", patience)
	const checks = 30
	for range checks {
		jobs.Sleep(ctx, patience/checks)
		if err := cmp.Or(ctx.Err(), checkFence(ctx, s.Bucket, b.writer)); err != nil {
			return err
		}
	}
	return nil
}

// release tells a successor that it need not wait.
func (s *Shipper) release(ctx context.Context) {
	if s.Patience != 0 && s.claimName != "" {
		_ = mark(ctx, s.Bucket, s.claimName+stoppedSuffix) // otherwise it waits
	}
}
