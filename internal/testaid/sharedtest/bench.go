package sharedtest

import (
	"context"
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// BenchmarkAppend appends batches of records with values of 1 KiB.
func (s *Suite[L]) BenchmarkAppend(b *testing.B) {
	for _, size := range []int{1, 100, 1000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			log := s.Opened(b, b.Name()+fmt.Sprint(b.N))
			head := eventlog.Head{}
			for b.Loop() {
				batch := Puts(head, size)
				if err := log.Append(context.Background(), &batch); err != nil {
					b.Fatal(err)
				}
				head = after(head, size)
			}
			b.ReportMetric(float64(b.N*size)/b.Elapsed().Seconds(), "rows/s")
		})
	}
}

// Puts returns a batch of n puts of 1 KiB that follows head.
func Puts(head eventlog.Head, n int) eventlog.Batch {
	batch := eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: make([]eventlog.Record, n)}
	for i := range batch.Records {
		batch.Records[i] = eventlog.Record{
			Seq: head.Seq + 1 + int64(i), Position: head.Position + 1, Kind: eventlog.KindPut,
			Revision: eventlog.Revision{Main: head.Revision + 1, Sub: int64(i)}, Key: fmt.Appendf(nil, "/registry/pods/%08d", i),
			Value: make([]byte, 1024), CreateRevision: 1, Version: 1,
		}
	}
	return batch
}

// BenchmarkRead measures reads in a log of 100,000 records of 1 KiB.
func (s *Suite[L]) BenchmarkRead(b *testing.B) {
	const records, size = 100_000, 1000
	name := b.Name()
	log := s.Opened(b, name)
	head := eventlog.Head{}
	for head.Seq < records {
		batch := Puts(head, size)
		if err := log.Append(context.Background(), &batch); err != nil {
			b.Fatal(err)
		}
		head = after(head, size)
	}
	b.Run("Head", func(b *testing.B) {
		for b.Loop() {
			if _, err := log.Head(context.Background()); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("Load", func(b *testing.B) {
		for b.Loop() {
			other := s.OpenLog(b, name)
			Load(b, other)
			if err := other.Close(); err != nil {
				b.Fatal(err)
			}
		}
	})
	for _, n := range []int{1, 1000} {
		b.Run(fmt.Sprintf("Values/%d", n), func(b *testing.B) {
			seqs := make([]int64, n)
			for i := range seqs {
				seqs[i] = int64(1 + i*97)
			}
			for b.Loop() {
				if _, err := log.Values(context.Background(), seqs, nil); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(fmt.Sprintf("Tail/%d", n), func(b *testing.B) {
			for b.Loop() {
				if _, err := log.Tail(context.Background(), head.Position-1, n); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
