package listen

import (
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"
)

func TestSelfSignedWithUnsetClock(t *testing.T) {
	today := time.Now()
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		cert, key, err := SelfSigned(t.TempDir(), "machine", nil, 1)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		if c := pair.Leaf; c.NotBefore.Unix() > 0 || c.NotAfter.Before(today.AddDate(1, 0, 0)) {
			t.Errorf("valid from %v until %v", c.NotBefore, c.NotAfter)
		}
	})
}
