package restore

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// unreadable is a shared database that may be replaced, but whose data cannot be read.
type unreadable struct {
	driver.Location
	read, occupied error
}

func (unreadable) Directory() string { return "" }

func (u unreadable) Source(context.Context, driver.SourceOptions) (snapshot.Source, error) {
	return nil, u.read
}

func (u unreadable) Target(_ *driver.Config, replace bool) (datalog.Target, error) {
	if replace {
		return checked{}, nil
	}
	return checked{err: u.occupied}, nil
}

type checked struct {
	datalog.Target
	err error
}

func (c checked) Check(context.Context) error { return c.err }

func TestUnreadableDatabaseMayBeInUse(t *testing.T) {
	failure := errors.New("too many connections")
	for name, tt := range map[string]struct{ read, occupied, want error }{
		"no tables":          {errors.New("no data"), nil, nil},
		"damaged and idle":   {driver.ErrIdle, datalog.ErrExists, nil},
		"damaged and in use": {datalog.ErrInUse, datalog.ErrExists, datalog.ErrInUse},
		"one read fails":     {failure, datalog.ErrExists, failure},
		"all reads fail":     {failure, failure, failure},
	} {
		job := Job{To: unreadable{read: tt.read, occupied: tt.occupied}, Replace: true, WithoutAuth: true}
		if err := job.CheckUnused(t.Context(), nil); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
		if exposes, err := job.ExposesKeys(t.Context(), nil); (exposes || err != nil) != (tt.want != nil) {
			t.Errorf("%s: ExposesKeys is %t, %v", name, exposes, err)
		}
	}
}
