package sqllog

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
)

var (
	errBusy      = errors.New("too many connections")
	errLogin     = errors.New("access denied")
	errThrottled = fmt.Errorf("hourly limit: %w", errBusy)
)

type loginErrors struct{ Errors }

func (loginErrors) Wrap(err error) error { return err }

func (loginErrors) Class(err error) Class {
	return Class{Busy: errors.Is(err, errBusy), Throttled: errors.Is(err, errThrottled), Unauthorized: errors.Is(err, errLogin)}
}

// TestRefusedScan: a backup is often the only call that needs a new connection.
func TestRefusedScan(t *testing.T) {
	for cause, want := range map[error]bool{errBusy: true, errLogin: true, errThrottled: true, errNoConnection: false} {
		l := &Log{Life: NewLife(nil), Config: Config{Errors: loginErrors{}, Monitor: new(SettingsMonitor), Hosts: new(hostselect.Selector)}}
		l.seen.Epoch = 1
		err := l.scanError(t.Context(), cause)
		if got := strings.Join(l.Roster().Warnings(), "\n"); strings.Contains(got, cause.Error()) != want {
			t.Errorf("%v: got the warning %q", err, got)
		} else if want && strings.Contains(got, "new connections") == errors.Is(cause, errThrottled) {
			t.Errorf("%v: the warning names the wrong limit: %q", err, got)
		}
	}
}
