package workload

import (
	"context"
	"fmt"
	"math"
	"time"
)

// restWrites is the same for every system, so that all hold the same data.
const restWrites = 100_000

// openRest writes, lists the result, and stays idle for the length of the window.
func openRest(_ context.Context, e *Env) (Runner, error) {
	write := func(ctx context.Context, client, i int) error {
		o := object{key: fmt.Sprintf("%snamespace-000/workload-%09d", newPrefix, i)}
		if err := o.put(ctx, e.client(client), value(e.Data.Size)); err != nil {
			return err
		}
		return o.put(ctx, e.client(client), value(e.Data.Size))
	}
	return &runner{run: func(ctx context.Context, idle time.Duration) (Measured, error) {
		m, err := closedLoop(ctx, e.Clients, math.MaxInt64, counted(restWrites/2, write))
		if err == nil {
			err = list(ctx, e.client(0), newPrefix, pageSize, restWrites/2)
		}
		if err != nil {
			return m, err
		}
		m.Ops = restWrites
		select {
		case <-time.After(idle):
			return m, nil
		case <-ctx.Done():
			return m, ctx.Err()
		}
	}}, e.connect(e.Clients)
}
