package takeover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// awayUntil is a database that does not answer for a while, and then has kine's table back.
type awayUntil struct {
	Endpoint
	back time.Time
}

func (e awayUntil) unfenced(context.Context) (bool, error) {
	if time.Now().Before(e.back) {
		return false, errors.New("connection refused")
	}
	return true, nil
}

func TestWatchOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(time.Hour)
		if err := Watch(t.Context(), testaid.NoLog(), awayUntil{back: back}); !errors.Is(err, errUnfenced) || time.Now().Before(back) {
			t.Errorf("the watch ends with %v, %v before the database is back", err, time.Until(back))
		}
	})
}
