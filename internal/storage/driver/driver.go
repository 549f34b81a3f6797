// Package driver is the contract between a datastore and the server and commands that use it:
//
//	Driver       one for each URL scheme; package drivers has the list
//	  Location   where the data is, parsed from a URL
//	    Backend  a location that a server has opened, for as long as it runs
//	      Log    its log, which is reopened after some failures
//
// A datastore implements these four and passes the suite of package logtest.
package driver

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/lease/duty"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/store"
)

// ErrConfig: the configuration cannot work. The message says what to change.
var ErrConfig = errors.New("configuration")

// Driver is a kind of datastore.
type Driver interface {
	// Schemes returns the schemes of its URLs in lower case, the usual one first.
	Schemes() []string

	// Usage shows how its URL is written, such as "postgres://user@host/database".
	Usage() string

	// Place returns the location that url names. Nothing is opened, and the error shows no
	// part of a password. An error that begins with -- names the flag that is wrong;
	// other errors are about --datastore.
	//
	// For a server, dataDir is its data directory. A driver that stores files uses it if
	// url is only a scheme, and refuses a location that has another program's data. For
	// commands dataDir is empty.
	Place(url, dataDir string) (Location, error)

	// HasSecret reports whether url contains a password or another secret.
	HasSecret(url string) bool
}

// Location is where data is, or is to go.
type Location interface {
	Offline

	// Validate returns an error if cfg cannot work with this location.
	Validate(cfg *Config) error

	// Open opens the location for a server. Until Close no other server can use the data,
	// unless the datastore is made to be shared.
	Open(ctx context.Context, cfg *Config, server Server) (Backend, error)
}

// Config is the part of a server's configuration that datastores need.
type Config struct {
	Name    string // of the server
	Cluster ClusterConfig
	Logger  *logrus.Entry
	Actions *jobs.Actions // nil allows all
	Host    system.Host   // the zero value is this machine

	SelfSignedCertValidity uint // how many years certificates of Cluster.PeerTLS.Auto are valid
	ReusePort              bool // of the peer URLs; see listen.SocketOptions
	LocalClients           bool // every client URL is a unix socket

	// S3 has the settings for a witness in a bucket.
	S3 s3config.Options

	// ImportName, if set, is the Log.Name of the data that Offline.Target writes. It records the
	// origin of restored data, which cannot take over that origin's continuous backup without it.
	ImportName string

	// Restore, if set, writes a backup into a location that has no database, and reports whether it
	// has. With dryRun, it only reports whether a backup has data. A node calls it before it founds a cluster.
	Restore func(ctx context.Context, cfg Config, dryRun bool) (bool, error)

	// FindBackup is set along with Restore, and returns the time of the backup that Restore would write. If exists
	// comes with an error, the location has a backup that this server may not restore, although another node may.
	FindBackup func(ctx context.Context) (written time.Time, exists bool, err error)

	// OnWait, if set, is told each time that a starting server cannot join its cluster or reach its backup yet.
	OnWait func(why error)

	// LazySync is --lazy-sync. A single server's data directory supports it, and its log is then a LazyLog. Others ignore it.
	LazySync time.Duration
}

// ReportWait tells keelson status why the start of ctx cannot continue yet.
func (c *Config) ReportWait(ctx context.Context, why error) {
	startup.Wait(ctx, why.Error())
	if c.OnWait != nil {
		c.OnWait(why)
	}
}

// Backend is a location that a server has opened.
type Backend interface {
	// Open opens the log; the caller loads it. before is the log that was loaded last,
	// which has failed and is closed. It is nil at first.
	Open(ctx context.Context, before Log) (Opened, error)

	// Run does the work that is needed besides the log, until ctx ends.
	Run(ctx context.Context)

	// Full reports whether to refuse writes that take space, because a disk is full. It
	// is called for every batch.
	Full() bool

	// MakeRoom frees some of the space that is reserved for a full disk. It returns false
	// if none is left.
	MakeRoom() bool

	// Metrics returns the datastore's own metrics. They are collected until Close.
	Metrics() []prometheus.Collector

	// Close ends everything except the log, which the caller has closed before.
	Close() error
}

// Opened is the result of Backend.Open.
type Opened struct {
	Log     Log
	Appends Appends

	// EraseApplied removes the entries that a node has applied from its Raft log. It is nil for other datastores.
	EraseApplied func(context.Context) error

	// ClusterID is 0 if the data has none. It can change with the data: after a restore, or when a new node receives the database.
	ClusterID uint64
}

// Appends are the ways to append to a log besides its own method. Each may be nil.
type Appends struct {
	Turns   eventlog.TurnFunc // under contention on a shared database
	Rebased rebase.Func       // it needs a Pipeline
	// Pipeline takes a batch before the previous one is durable. The batches of Turns and Rebased are then provisional.
	Pipeline pipeline.Log
}

// Log is the log of a datastore.
type Log interface {
	eventlog.Log

	// Failed is closed when the log has failed. Then Err returns the reason.
	Failed() <-chan struct{}
	Err() error

	// Reopens reports whether the log can be opened again after it has failed with cause.
	Reopens(cause error) bool

	// Follow calls notify with the position of the head whenever another server may have
	// moved it, until ctx ends or the log fails. In the second case it returns the error.
	Follow(ctx context.Context, notify func(eventlog.Position)) error

	// Lead calls run whenever this server becomes the one that expires leases, among all
	// servers of the data. The context of run ends when the server loses that role. Lead
	// returns when ctx has ended.
	Lead(ctx context.Context, run func(context.Context) error) error

	// Leads reports whether this server expires leases now. An error says why no server
	// does.
	Leads() (bool, error)

	// Answers reports whether the data can be read and written, as far as is known. The
	// channel is closed when that ends; nil means that it never does.
	Answers() (lost <-chan struct{}, ok bool)

	// Name returns a name that distinguishes the data from all other data. Copies have
	// the same name.
	Name(ctx context.Context) (string, error)

	// GiveUp is called when the server stops. An Append that waits for other servers then
	// soon returns eventlog.ErrInterrupted.
	GiveUp()
}

// SharedLog is a Log that several servers append to. One of them expires leases, and
// stores its decisions in the notes for the next one.
type SharedLog interface {
	Log
	lease.Notes

	// EditHistory returns the way to change the history of this log. Each call commits only if the database still has all that
	// the earlier ones, Load and Compact have written or seen. Otherwise the log fails.
	EditHistory() archive.Editor

	// Roster returns the instances that use the database.
	Roster() Roster

	// LessorRole returns the role of the instance that expires leases, whether or not this one has it.
	LessorRole() LessorRole

	// Outage returns how long the database has not answered, or 0 if it answers.
	Outage() time.Duration
}

// LessorRole is the lessor's role on a shared database.
type LessorRole interface {
	deadlines.Keeper
	duty.Instance
}

// Server is the server that has opened a datastore, as the datastore sees it.
type Server interface {
	// Now returns the present state of the server. It does not wait.
	Now() ServerState

	// Serving returns the store that serves requests. While the log is being opened
	// again, it waits for a short time.
	Serving(ctx context.Context) (*store.Store, error)
}

// ServerState is the state of a server.
type ServerState struct {
	Phase Phase
	Log   Log             // the log that was loaded last; nil before the first
	Next  <-chan struct{} // closed when the state changes
}

// Phase says whether the newest log serves requests.
type Phase uint8

// The phases of a server.
const (
	Serving   Phase = iota
	Reopening       // the log has failed, and the next one is not ready yet
	Ended           // there will be no other log
)

// LazyLog is a Log whose Append may return before the batch is durable.
type LazyLog interface {
	// Sync waits until the batches up to position are durable. It is safe for concurrent use. The
	// error is that of ctx, or an eventlog.ErrUnknown after the log has ended.
	Sync(ctx context.Context, position eventlog.Position) error
}

// ErrNamesSetting marks an error of Driver.Place that already says which setting is wrong.
const ErrNamesSetting advice.Code = "names-setting"

// ErrUnavailable marks the errors of a database that has not answered in time. A later call may succeed.
var ErrUnavailable = errors.New("the database is not available")

// ErrIdle marks the error of a source whose data cannot be read, but is known to have no running server.
var ErrIdle = errors.New("no server uses the data")
