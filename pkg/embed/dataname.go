package embed

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// learnName reads the name of the data in the background, so that a report never waits for it.
func (g *generation) learnName(ctx context.Context) {
	for pause := time.Second; ctx.Err() == nil; pause = min(2*pause, time.Hour) {
		if name, err := g.data.Name(ctx); err == nil { // only the backups depend on it, and they report a failure
			g.name.Store(name)
			return
		}
		jobs.Sleep(ctx, pause)
	}
}

// dataName is health.Reporter.DataName.
func (b *backend) dataName() string {
	if b.node == nil {
		name, _ := b.newest().name.Load().(string)
		return name
	}
	if history := b.node.History(); history != 0 { // a node has it in memory
		return fmt.Sprintf("%016x", history)
	}
	return ""
}
