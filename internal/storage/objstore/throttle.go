package objstore

import (
	"context"
	"net/http"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// throttleLimit is how long a Patient call is repeated.
const throttleLimit = 5 * time.Minute

// IsThrottled reports whether the storage has asked to try again later. MinIO uses the same status,
// with SlowDownRead, for an object that it cannot reconstruct.
func IsThrottled(err error) bool {
	return Status(err) == http.StatusTooManyRequests || Status(err) == http.StatusServiceUnavailable && response(err).Code != "SlowDownRead"
}

type patientKey struct{}

// Patient returns a context in which throttled calls are repeated for minutes, for work that would
// otherwise have to start over. notify tells the user.
func Patient(ctx context.Context, notify func(message string)) context.Context {
	var limit jobs.Limiter
	return context.WithValue(ctx, patientKey{}, func(s *S3) {
		if limit.Allow("", 30*time.Second) {
			notify(s.String() + " is throttling requests or is unavailable; retrying for up to 5 minutes")
		}
	})
}

func (s *S3) outlastThrottle(ctx context.Context, try func() error) error {
	notify, patient := ctx.Value(patientKey{}).(func(*S3))
	began := time.Now()
	backoff := jobs.Backoff{First: time.Second / 4, Last: 10 * time.Second}
	for range backoff.Attempts(ctx) {
		err := try()
		if !patient || !IsThrottled(err) || time.Since(began) > throttleLimit {
			return err
		}
		notify(s)
	}
	return ctx.Err()
}
