package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/bench/internal/report"
	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/bench/internal/workload"
)

// warmUp precedes each measurement. It creates the objects, and lets the servers adapt to the load.
const warmUp = 500 * time.Millisecond

// load is n writes a second, whose latency is measured, or n busy clients, whose throughput is.
type load struct {
	n    int
	rate bool
}

func parseLoad(text string) (load, error) {
	number, rate := strings.CutSuffix(text, "/s")
	n, _ := strconv.Atoi(number)
	if n < 1 {
		return load{}, fmt.Errorf("%q is not a load such as 50/s or 30", text)
	}
	return load{n, rate}, nil
}

func (l load) String() string {
	if l.rate {
		return fmt.Sprintf("%d/s: mean, ms", l.n)
	}
	return fmt.Sprintf("%d clients: writes/s", l.n)
}

// running is a system with a connection to each of its servers.
type running struct {
	*systems.Server
	clients []*clientv3.Client
}

func start(ctx context.Context, system systems.System, program, dir string) (*running, error) {
	server, err := system.Start(ctx, program, dir, false)
	if err != nil {
		return nil, err
	}
	r := &running{Server: server}
	for i := range server.Processes() {
		c, err := server.NodeClient(i)
		if err != nil {
			r.close()
			return nil, err
		}
		r.clients = append(r.clients, c)
	}
	opening := workload.Updates{Servers: r.clients, Till: time.Now().Add(warmUp)}
	opening.Saturate(ctx, 30) // so that the servers open their connections
	return r, nil
}

func (r *running) close() {
	for _, c := range r.clients {
		_ = c.Close()
	}
	r.Kill()
}

// cell has the measurements of one system under one load.
type cell struct {
	figure, cpu, memory []float64 // by round
	failed              int
}

func (c *cell) measure(ctx context.Context, r *running, l load, window time.Duration, round int) error {
	before, beforeErr := r.Usage()
	from := time.Now().Add(warmUp)
	u := workload.Updates{Servers: r.clients, From: from, Till: from.Add(window)}
	if l.rate {
		u.Arrive(ctx, l.n, uint64(round))
		var sum time.Duration
		for _, took := range u.Took {
			sum += took
		}
		c.figure = append(c.figure, sum.Seconds()*1000/float64(len(u.Took)))
	} else {
		u.Saturate(ctx, l.n)
		c.figure = append(c.figure, float64(u.Completed)/window.Seconds())
	}
	after, afterErr := r.Usage()
	c.cpu = append(c.cpu, float64((after.CPU-before.CPU).Microseconds())/float64(u.All))
	c.memory = append(c.memory, float64(after.RSS)/(1<<20))
	c.failed += u.Failed
	if u.Err != nil {
		fmt.Fprintf(os.Stderr, "%s has failed %d writes, the last with: %v\n", r.Name, u.Failed, u.Err)
	}
	return cmp.Or(ctx.Err(), beforeErr, afterErr)
}

// format returns each system's figure with its ratio to the first, and then the costs of all.
func format(cells []cell) []string {
	var figures, cpu, memory, failed []string
	for i, c := range cells {
		figure := report.Number(c.figure[0])
		if len(c.figure) > 1 {
			figure = report.Spread(c.figure)
		}
		if i > 0 {
			figure += fmt.Sprintf(", %.2f×", report.Median(c.figure)/report.Median(cells[0].figure))
		}
		figures = append(figures, figure)
		cpu = append(cpu, report.Number(report.Median(c.cpu)))
		memory = append(memory, report.Number(report.Median(c.memory)))
		failed = append(failed, strconv.Itoa(c.failed))
	}
	return append(figures, strings.Join(cpu, " / "), strings.Join(memory, " / "), strings.Join(failed, " / "))
}
