package sqllog

import (
	"context"
	"encoding/json"
	"time"

	"github.com/keelson-io/keelson/internal/lease/duty"
)

// notePrefix begins the rows of the roster's table that have a duty.Note. No instance has such a name, so
// status ignores them.
const notePrefix = "duty/"

func (r roster) Held() bool                { return r.log.Leading() }
func (r roster) Lag() time.Duration        { return r.log.lag() }
func (r roster) Slow() bool                { return time.Since(r.log.pace.Now().Slow) < time.Minute }
func (r roster) Resign()                   { r.log.resigning.Store(true) }
func (r roster) StandBack(until time.Time) { r.log.standsBack.Store(&until) }

func (r roster) Post(ctx context.Context, n duty.Note) error {
	note, err := json.Marshal(n)
	if err != nil || !r.log.Others.Load() {
		return err
	}
	return r.with(ctx, func(c Conn) error { return c.Exec(ctx, r.sql.Put, notePrefix+r.log.Instance, note) })
}

func (r roster) Notes(ctx context.Context) (notes []duty.Note, err error) {
	if !r.log.Others.Load() {
		return nil, nil
	}
	defer r.log.lockPeriodic()()
	err = r.with(periodic(ctx), func(c Conn) error {
		var note []byte
		args := []any{notePrefix + "%", notePrefix + r.log.Instance, duty.NoteTerm.Seconds()}
		return c.Each(ctx, r.sql.Notes, args, []any{&note}, func() error {
			notes = append(notes, duty.Note{})
			return json.Unmarshal(note, &notes[len(notes)-1])
		})
	})
	return notes, err
}

const (
	// vacantLooks is how often an instance that stands back must find the role free. The others look as often.
	vacantLooks = 3
	// steadyTerm is how long an instance stands back after it has won and lost the role twice within that time.
	// Each new term delays the expiry of leases.
	steadyTerm = 10 * time.Minute
)

// candidate decides when an instance asks for the lessor's role. It belongs to the goroutine of Lead.
type candidate struct {
	log    *Log
	won    [2]time.Time // the starts of its last terms, the older first
	vacant int          // looks in a row that found the role free
}

// waits reports whether the instance leaves the role to others for now.
func (c *candidate) waits(ctx context.Context) bool {
	l := c.log
	until := l.standsBack.Load()
	told, unsteady := until != nil && time.Now().Before(*until), time.Since(c.won[0]) < steadyTerm
	if !l.Others.Load() || !told && !unsteady {
		return false
	}
	var taken bool
	c.vacant++ // also after an error, which the claim then reports
	if l.QueryRow(ctx, l.SQL.LessorTaken).Scan(&taken) == nil && taken {
		c.vacant = 0
	}
	return c.vacant < vacantLooks
}

func (c *candidate) win() {
	c.won, c.vacant = [2]time.Time{c.won[1], time.Now()}, 0
	c.log.resigning.Store(false)
}
