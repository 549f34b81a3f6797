package listen

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// Patience is how long a starting server waits for files and addresses that may still
// appear. systemd gives up after five starts within 10 seconds: with this wait five
// failed starts take longer.
const Patience = 3 * time.Second

// retryWhileMissing retries fn for up to Patience while it fails on something that may
// still appear: a file whose file system is not mounted yet, or a local address.
func retryWhileMissing[T any](ctx context.Context, log *logrus.Entry, fn func() (T, error)) (T, error) {
	began, said := time.Now(), false
	for {
		got, err := fn()
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrNoAddress) || time.Since(began) >= Patience {
			return got, err
		}
		if !said {
			log.WithError(err).Warnf("not available yet: trying again for %v", Patience)
			startup.Wait(ctx, err.Error())
			said = true
		}
		if !jobs.Sleep(ctx, Patience/20) {
			return got, err
		}
	}
}

// LoadCertsPatiently is LoadCerts, and waits for files that may come yet.
func LoadCertsPatiently(ctx context.Context, files TLSFiles, log *logrus.Entry) (*Certs, error) {
	return retryWhileMissing(ctx, log, func() (*Certs, error) { return LoadCerts(files, log) })
}

// Patiently is Listen, and waits for an address or a directory that may come yet.
func Patiently(ctx context.Context, u endpoint.URL, opt SocketOptions, log *logrus.Entry) (net.Listener, error) {
	return retryWhileMissing(ctx, log, func() (net.Listener, error) { return Listen(ctx, u, opt) })
}
