package sqllog

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

type loginErrors struct{ Errors }

func (loginErrors) Wrap(err error) error { return err }

func (loginErrors) Class(err error) Class {
	return Class{Busy: errors.Is(err, errBusy), Unauthorized: errors.Is(err, errLogin)}
}

// TestRefusedScan: a backup is often the only call that needs a new connection.
func TestRefusedScan(t *testing.T) {
	for cause, want := range map[error]bool{errBusy: true, errLogin: true, errNoConnection: false} {
		l := &Log{Life: sharedlog.NewLife(nil), Config: Config{Errors: loginErrors{}, Monitor: new(SettingsMonitor), Hosts: new(Selector)}}
		l.seen.Epoch = 1
		err := l.scanError(t.Context(), cause)
		if got := strings.Join(l.Roster(RosterSQL{}).Warnings(), "\n"); strings.Contains(got, cause.Error()) != want {
			t.Errorf("%v: got the warning %q", err, got)
		}
	}
}
