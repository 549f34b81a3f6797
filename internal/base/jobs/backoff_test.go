package jobs

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		backoff, began, got := Backoff{First: time.Second, Last: 5 * time.Second}, time.Now(), ""
		for range 2 { // the second time, ctx has already ended
			for n := range backoff.Attempts(ctx) {
				got += fmt.Sprintf("%d@%v ", n, time.Since(began))
			}
		}
		if want := "1@0s 2@1s 3@3s 4@7s 5@12s 6@17s 1@20s "; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
