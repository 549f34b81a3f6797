package driver

import (
	"context"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/check"
)

// Offline gives commands access to data without a server. A server that has the data for
// itself must be stopped first. Servers that share the data go on.
type Offline interface {
	// String returns the name of the location, without a password.
	String() string

	// Directory returns the directory of this machine that has the data. It is empty if
	// the data is elsewhere.
	Directory() string

	// Source returns the data as it is now; datalog.NewSource makes a source from a log.
	// It changes nothing.
	Source(ctx context.Context, opt SourceOptions) (snapshot.Source, error)

	// Check looks for damage and changes nothing; a check.Checker does this for the rows
	// of a log. An error means that the check did not finish. The report may then have
	// its first findings.
	Check(ctx context.Context, progress check.Progress) (*check.Report, error)

	// History returns where versions of keys are kept that compactions delete; nil if the
	// datastore keeps none. It changes nothing.
	History() archive.Blobs

	// Target returns a target that writes the data of a snapshot. If cfg has an
	// InitialCluster, the data is for a node of a new cluster. With replace the new data
	// takes the place of existing data. Nothing is opened; an error says what in cfg
	// cannot work.
	Target(cfg *Config, replace bool) (datalog.Target, error)
}

// SourceOptions are the options of Offline.Source.
type SourceOptions struct {
	Logger *logrus.Entry
	// Aside holds data that must be copied before it can be read, until the source is closed.
	Aside snapshot.Aside
	// Retired allows data that was handed back to kine, which may be the last copy.
	Retired bool
	// History, if set, will be read together with the source. A compaction that it has not kept yet is then left out, so that
	// no version falls between the two.
	History archive.Blobs
}
