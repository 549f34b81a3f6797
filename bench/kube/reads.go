package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/bench/internal/report"
)

const (
	readPause = 25 * time.Millisecond // between a response and the next read
	warmUp    = time.Second           // kube-apiserver is still busy when it becomes ready
)

// measureReads returns the median and the p99 of GETs and of LISTs. They run at the same
// time on two resources, since each resource has its own cache.
func measureReads(ctx context.Context, a *apiServer, s settings) ([]float64, error) {
	figures := make([]float64, 4)
	group, ctx := errgroup.WithContext(ctx)
	for i, resource := range []string{"configmaps", "secrets"} {
		group.Go(func() error {
			took, err := a.read(ctx, "/api/v1/namespaces/"+a.namespace+"/"+resource, i == 1, s.window)
			if err == nil {
				slices.Sort(took)
				figures[2*i], figures[2*i+1] = report.Percentile(took, 50).Seconds()*1000, report.Percentile(took, 99).Seconds()*1000
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return figures, nil
}

// read reads the only object of a collection again and again, and returns the latencies.
// Every tenth read directly follows a write of the object. A stale response is an error.
func (a *apiServer) read(ctx context.Context, collection string, list bool, window time.Duration) (took []time.Duration, err error) {
	if err := a.create(ctx, collection, "read"); err != nil {
		return nil, err
	}
	path, written := collection+"/read", ""
	if list {
		path = collection
	}
	for n, began := 0, time.Now(); len(took) == 0 || time.Since(began) < warmUp+window; n++ {
		time.Sleep(readPause)
		if n%10 == 0 {
			written = strconv.Itoa(n)
			if _, err := a.call(ctx, http.MethodPatch, collection+"/read", fmt.Sprintf(`{"metadata": {"annotations": {"n": %q}}}`, written)); err != nil {
				return nil, err
			}
		}
		renewed, start := a.renewed.Load(), time.Now()
		got, err := a.call(ctx, http.MethodGet, path, "")
		if err != nil {
			return nil, err
		}
		if start.Sub(began) > warmUp {
			took = append(took, time.Since(start))
		}
		if list {
			if len(got.Items) != 1 || got.Metadata.ResourceVersion < renewed {
				return nil, fmt.Errorf("a stale list after resource version %d: %+v", renewed, got)
			}
			got = got.Items[0]
		}
		if got.Metadata.Annotations["n"] != written {
			return nil, fmt.Errorf("a stale object after write %s: %+v", written, got)
		}
	}
	return took, nil
}
