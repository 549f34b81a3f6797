package postgres

import (
	"errors"
	"testing"
)

func TestHealthCheckPeriod(t *testing.T) {
	for period, want := range map[string]error{"0s": ErrURL, "-1s": ErrURL, "1s": nil} {
		if _, err := parseURL("postgres://keelson@db/keelson?pool_health_check_period=" + period); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", period, err, want)
		}
	}
}
