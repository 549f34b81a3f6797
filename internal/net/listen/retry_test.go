package listen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// TestLateCertificates: a certificate that is there a little after the start is
// used, and one that never comes is an error.
func TestLateCertificates(t *testing.T) {
	t.Parallel()
	logger, hook := test.NewNullLogger()
	log := logrus.NewEntry(logger)
	source, dir := t.TempDir(), filepath.Join(t.TempDir(), "mounted")
	certtest.New(t).Issue(t, source, "localhost")
	files := TLSFiles{CertFile: filepath.Join(dir, "localhost.crt"), KeyFile: filepath.Join(dir, "localhost.key")}
	began := time.Now()
	if _, err := LoadCertsPatiently(t.Context(), files, log); !errors.Is(err, os.ErrNotExist) || time.Since(began) < Patience {
		t.Errorf("without certificates: %v after %v", err, time.Since(began))
	}
	hook.Reset()
	loaded := make(chan error, 1)
	go func() {
		_, err := LoadCertsPatiently(t.Context(), files, log)
		loaded <- err
	}()
	for hook.LastEntry() == nil { // it says that it waits
		time.Sleep(time.Millisecond)
	}
	if err := os.Symlink(source, dir); err != nil {
		t.Fatal(err)
	}
	if err := <-loaded; err != nil {
		t.Errorf("with certificates that come late: %v", err)
	}
}

// TestLateAddress: an address that this machine gets a little after the start is
// waited for.
func TestLateAddress(t *testing.T) {
	t.Parallel()
	logger, _ := test.NewNullLogger()
	tries := 0
	_, err := retryWhileMissing(t.Context(), logrus.NewEntry(logger), func() (struct{}, error) {
		if tries++; tries < 3 {
			return struct{}{}, fmt.Errorf("listen: %w", ErrNoAddress)
		}
		return struct{}{}, nil
	})
	if err != nil || tries != 3 {
		t.Errorf("%v after %d tries", err, tries)
	}
}
