package iolock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimePassesForAWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		m.Lock()
		if m.TryLock() {
			t.Fatal("a held Mutex was locked again")
		}
		began := time.Now()
		time.AfterFunc(time.Hour, m.Unlock)
		m.Lock()
		if waited := time.Since(began); waited != time.Hour {
			t.Errorf("Lock returned after %v, but the holder needed an hour", waited)
		}
	})
}
